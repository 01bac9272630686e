"""A synchronous block stops when it loses its lock, and no other code is interrupted."""

import asyncio
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import redlatch
from redlatch._stopping._cancel import Canceller
from redlatch._stopping._interrupt import Interrupter
from support import LONG, lose, until

PROGRAMS = Path(__file__).parent / "blocks"
ROOT = Path(__file__).parents[2]


def work(held):
    lose(held)
    while True:
        time.sleep(0.01)


def in_block(block):
    with block as held:
        work(held)


def in_mutex():
    with (mutex := redlatch.mutex("x", ttl=LONG)):
        work(mutex.held)


def lead_twice():
    terms = []

    def lead(held):
        terms.append(held)
        if len(terms) == 1:
            work(held)

    redlatch.elect("x", lead, ttl=LONG)
    terms[0].check()


FORMS = {
    "lock": lambda: in_block(redlatch.lock("x", ttl=LONG)),
    "explicit": lambda: in_block(redlatch.lock("x", ttl=LONG, on_lost="interrupt")),
    "lock_all": lambda: in_block(redlatch.lock_all(["x", "y"], ttl=LONG)),
    "once": lambda: in_block(redlatch.once("x", every=LONG, ttl=LONG)),
    "decorator": lambda: redlatch.lock("x", max_hold=0.05)(until)(lambda: False),
    "elect": lead_twice,
    "mutex": in_mutex,
}


@pytest.mark.parametrize("form", FORMS)
def test_block_is_interrupted_on_the_main_thread(form):
    with pytest.raises(redlatch.LockLost):
        FORMS[form]()


@pytest.mark.parametrize("form", FORMS)
def test_block_is_interrupted_in_a_pool_whose_thread_survives(form):
    with ThreadPoolExecutor(1) as pool:
        assert isinstance(pool.submit(FORMS[form]).exception(), redlatch.LockLost)
        assert pool.submit(redlatch.lock("z")(lambda: "next")).result() == "next"


@pytest.mark.parametrize("clean_up", [lambda: None, lambda: 1 / 0], ids=["cleanup", "failure"])
def test_exit_after_the_interrupt_raises_and_fails_an_inner_job(clean_up):
    job = redlatch.once("job", every=LONG)
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held, job:
        try:
            work(held)
        except KeyboardInterrupt:  # the program expects Ctrl-C
            try:
                clean_up()
            finally:
                sys.exit(0)
    assert redlatch.mark("job", every=LONG)


@pytest.mark.unix
def test_only_the_greenlet_of_the_block_is_interrupted(start):
    child = start("""
        from gevent import monkey
        monkey.patch_all()
        import gevent

        def holder(name):
            try:
                with redlatch.lock(name, max_hold=0.05, margin=0):
                    time.sleep(LONG)
            except redlatch.LockLost:
                return "lost"

        bystander = gevent.spawn(time.sleep, LONG)
        say(gevent.spawn(holder, "x").get(), holder("y"), bystander.dead)
    """)
    assert child.finish() == ["lost lost False"]


@pytest.fixture
def stopped(monkeypatch):
    """The blocks that redlatch has begun to stop."""
    blocks = []
    for kind in Interrupter, Canceller:
        monkeypatch.setattr(kind, "fire", lambda stopper, _: blocks.append(stopper))
    return blocks


def watch_for_loss(held):
    """Lose a lock, and return an event that is set after the hold's own actions."""
    handled = threading.Event()
    held._hold.users[held].append(handled.set)
    lose(held)
    return handled


def test_block_is_stopped_by_default(stopped):
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        watch_for_loss(held).wait()
    assert stopped


@pytest.mark.parametrize("on_lost", ["warn", id])
def test_block_continues_with_warn_or_a_function(on_lost, stopped, caplog):
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG, on_lost=on_lost) as held:
        watch_for_loss(held).wait()
    assert not stopped and "lost" in caplog.text


@pytest.mark.parametrize(("on_lost", "is_stopped"), [(None, True), (id, True), ("warn", False)])
def test_asynchronous_block_continues_only_with_warn(on_lost, is_stopped, stopped):
    async def main():
        async with redlatch.lock("x", ttl=LONG, on_lost=on_lost) as held:
            await asyncio.to_thread(watch_for_loss(held).wait)

    with pytest.raises(redlatch.LockLost):
        asyncio.run(main())
    assert bool(stopped) == is_stopped


def test_mutex_is_stopped_only_in_a_with_statement(stopped):
    mutex = redlatch.mutex("x", ttl=LONG)
    mutex.acquire()
    watch_for_loss(mutex.held).wait()
    with pytest.raises(redlatch.LockLost):
        mutex.release()
    assert not stopped
    with pytest.raises(redlatch.LockLost), mutex:
        watch_for_loss(mutex.held).wait()
    assert stopped


def test_program_exits_quietly_while_a_lost_block_is_suspended(start):
    source = """
        import logging
        logging.disable()

        def rows():
            with redlatch.lock("x", max_hold=0.05):
                yield

        next(unfinished := rows())
        until(lambda: redlatch._stopping._tracing._watches)
    """
    assert start(source, stderr=subprocess.STDOUT).finish() == []


def test_interrupt_stays_in_its_block():
    assert subprocess.call([sys.executable, PROGRAMS / "interrupts.py"]) == 0


def test_first_step_stops_between_iterations():
    assert subprocess.call([sys.executable, PROGRAMS / "first_step.py"]) == 0


@pytest.mark.proof
@pytest.mark.unix
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("version", ["3.14", "3.14t", "3.15"])
def test_interrupts_on_each_python(version, monkeypatch):
    python = subprocess.check_output([ROOT / ".ci/python", "path", version], text=True).strip()
    monkeypatch.setenv("PYTHONPATH", str(Path(redlatch.__file__).parents[1]))
    for program in "interrupts.py", "first_step.py":
        assert subprocess.call([python, PROGRAMS / program, "20"]) == 0
