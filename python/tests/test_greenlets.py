"""Locks under gevent, where every greenlet sees the event loop that one of them runs."""

import textwrap

import pytest

pytestmark = pytest.mark.unix

SETUP = """
from gevent import monkey
monkey.patch_all(thread={patch_threads})
import asyncio, gevent, gevent.event

def block():
    return redlatch.{kind}("x")

def enter():
    with block():
        say("entered")

def wait_for_waiter(greenlet):
    until(lambda: greenlet.dead or redlatch.who("x").waiters)

def run_loop(pause):
    started = gevent.event.Event()

    async def main():
        started.set()
        await pause(LONG)

    gevent.spawn(asyncio.run, main())
    started.wait()

async def blocking_sleep(seconds):  # other greenlets then see this task as the current one
    gevent.sleep(seconds)
"""


def run(start, source, kind, patch_threads=True):
    setup = SETUP.format(kind=kind, patch_threads=patch_threads)
    return start(setup + textwrap.dedent(source)).finish()


@pytest.mark.parametrize(
    "kind, pause, patch_threads",
    [
        ("mutex", "asyncio.sleep", True),
        ("mutex", "asyncio.sleep", False),
        ("mutex", "blocking_sleep", True),
        ("lock", "asyncio.sleep", True),
        ("lock", "blocking_sleep", True),
    ],
)
def test_greenlet_waits_for_another_beside_an_event_loop(kind, pause, patch_threads, start):
    source = f"""
        run_loop({pause})
        with block():
            waiter = gevent.spawn(enter)
            wait_for_waiter(waiter)
        waiter.get()
    """
    assert run(start, source, kind, patch_threads) == ["entered"]


@pytest.mark.parametrize("kind", ["mutex", "lock"])
def test_greenlet_waits_for_a_task(kind, start):
    source = """
        async def main():
            with block():
                waiter = gevent.spawn(enter)
                while not (waiter.dead or redlatch.who("x").waiters):
                    await asyncio.sleep(0.01)
            return waiter

        asyncio.run(main()).get()
    """
    assert run(start, source, kind) == ["entered"]


@pytest.mark.parametrize("kind", ["mutex", "lock"])
def test_deadlocks_are_still_detected(kind, start):
    source = """
        def expect_deadlock():
            try:
                enter()
            except redlatch.LockHeld:
                say("refused")

        async def hold():
            with block():
                await asyncio.sleep(0)

        async def contend():
            expect_deadlock()

        async def main():
            await asyncio.gather(hold(), contend())

        gevent.spawn(asyncio.run, main()).get()
        run_loop(asyncio.sleep)
        with block():
            expect_deadlock()
    """
    assert run(start, source, kind) == ["refused", "refused"]
