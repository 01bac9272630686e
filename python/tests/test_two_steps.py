"""A lost block stops between two items while its lease protects it, and anywhere after that."""

import asyncio
import contextlib
import itertools
import os
import queue
import sqlite3
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

import redlatch
from redlatch._stopping import _interrupt
from redlatch._stopping._interrupt import Interrupter
from redlatch._system import _platform
from scripted import LEASE, NEVER, error, near, ok
from support import LONG, TimedCache, command, lose, until, wait_until_traced

# The first step of such a lock outlasts any test.
PATIENT = {"ttl": LONG, "margin": LONG / 4}


def on_another_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


on_each_thread = pytest.mark.parametrize(
    "run", [lambda function: function(), on_another_thread], ids=["main thread", "other thread"]
)


def break_lock(held):
    command("break", held.name, "--yes", "--reason", "test")
    with contextlib.suppress(redlatch.LockLost):
        held.renew()  # the holder need not wait for a notification


def wait_for_max_hold(held):
    until(lambda: held._hold.loss)


def bill_customers(block, cause_loss):
    """Return the customers that were charged, and those that were recorded."""
    charged, recorded = [], []
    with pytest.raises(redlatch.LockLost), block as held:
        for customer in itertools.count():
            charged.append(customer)
            if customer == 1:
                cause_loss(held)
                wait_until_traced(held)
            recorded.append(customer)
    return charged, recorded


@on_each_thread
@pytest.mark.parametrize(
    ("create", "cause_loss"),
    [
        (lambda: redlatch.lock("x", **PATIENT), break_lock),
        (lambda: redlatch.lock_all(["x", "y"], **PATIENT), break_lock),
        (lambda: redlatch.once("x", schedule="0 0 * * *", **PATIENT), break_lock),
        (lambda: redlatch.lock("x", max_hold=0.3, **PATIENT), wait_for_max_hold),
    ],
    ids=["break", "break of lock_all", "break of a scheduled job", "max_hold"],
)
def test_each_charge_is_recorded(create, cause_loss, run):
    charged, recorded = run(lambda: bill_customers(create(), cause_loss))
    assert charged == recorded


@pytest.mark.proof
def test_each_charge_is_recorded_in_an_outage(restartable_redis):
    def stop_redis(held):
        restartable_redis.stop()
        until(lambda: held._hold.loss)

    with redlatch.Client(restartable_redis.url) as client:
        charged, recorded = bill_customers(client.lock("x"), stop_redis)
    assert charged == recorded == [0, 1]


def test_lock_that_is_gone_has_no_first_step():
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", **PATIENT) as held:
        for _ in itertools.count():
            lose(held)
            until(lambda: False)


@pytest.mark.parametrize("kind", ["with", "async with"])
def test_each_block_that_can_be_stopped_asks_for_time(agent, kind):
    async def enter(on_lost):
        async with redlatch.lock("x", on_lost=on_lost):
            pass

    for on_lost in None, "warn", "kill", id:
        if kind == "with":
            with redlatch.lock("x", on_lost=on_lost):
                pass
        else:
            agent.run(enter(on_lost))
    with redlatch.mutex("x"):
        redlatch.acquire("y").release()
    with_function = True if kind == "async with" else None
    assert agent.sent("acquire", "graceful") == [True, None, None, with_function, True, None]


@pytest.mark.parametrize(("time_left", "first_step"), [(5, 3.5), (20, 18.5), (1, 0.7), (0, 0)])
def test_second_step_begins_before_the_lease_ends(agent, time_left, first_step):
    def interrupt_soon():
        began.append(agent.elapsed)
        block._interrupter.finished = True

    began, block = [], redlatch.lock("x")
    agent.reply("check", error("lost", stop_ms=time_left * 1000))
    with pytest.raises(redlatch.LockLost), block:
        block._interrupter._interrupt_soon = interrupt_soon  # other tests' blocks may still run
        agent.run_threads()
    [lost] = agent.sent("check", "at")
    assert began[0] - lost == pytest.approx(first_step + 0.025, abs=0.03)


def test_stalled_agents_last_lease_still_protects_the_block(agent):
    async def main():
        agent.reply("check", ok(margin_ms=5000), NEVER)
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x"):
                await asyncio.sleep(LONG)
        return agent.elapsed - agent.sent("check", "at")[0] - LEASE

    assert agent.run(main()) in (near(3.5), near(3.55))


def test_task_is_canceled_before_the_lease_ends(agent):
    async def main():
        agent.reply("check", error("lost", stop_ms=5000))
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x"):
                await asyncio.sleep(LONG)
        return agent.elapsed - agent.sent("check", "at")[0]

    assert agent.run(main()) in (near(3.5), near(3.55))


@on_each_thread
def test_ordinary_handler_rolls_back(run):
    def transfer():
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("CREATE TABLE debits (cents)")
            with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
                try:
                    database.execute("INSERT INTO debits VALUES (1)")
                    lose(held)
                    until(lambda: False)
                except Exception:
                    database.rollback()
                    raise
            database.commit()  # the worker's next task
            return database.execute("SELECT * FROM debits").fetchall()

    assert run(transfer) == []


def test_handler_of_keyboard_interrupt_keeps_the_first_interrupt_from_others():
    failures = []
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        try:
            lose(held)
            until(lambda: False)
        except KeyboardInterrupt:
            raise
        except Exception as error:
            failures.append(error)
    assert failures == []


def log_and_continue(work):
    try:
        work()
    except Exception as error:
        return error  # a retry library also keeps the exception


@on_each_thread
@pytest.mark.parametrize("cause_loss", [break_lock, lose], ids=["first step", "second step"])
def test_block_stops_at_the_end_of_the_handler_that_swallows(cause_loss, run):
    def work():
        steps = []
        with pytest.raises(redlatch.LockLost), redlatch.lock("x", **PATIENT) as held:
            try:
                try:
                    for item in itertools.count():
                        if item == 1:
                            cause_loss(held)
                except ValueError:
                    steps += ["another handler"]
            except Exception:
                steps.append("logged")
            steps += ["published"]  # no call precedes it
        return steps

    assert run(work) == ["logged"]


def add_lines(database, cause_loss):
    for line in itertools.count():
        database.execute("INSERT INTO lines VALUES (?)", [line])
        if line == 1:
            cause_loss()


def handler_returns(database, work):
    with database:
        try:
            work()
        except Exception:
            return


def handler_logs_and_returns(database, work):
    with database:
        try:
            work()
        except Exception:
            print("failed")
            return False


def inner_handler_swallows(database, work):
    try:
        log_and_continue(work)
        database.commit()
    except Exception:
        database.rollback()
        raise


def work_is_suppressed(database, work):
    with database, contextlib.suppress(Exception):
        work()


@on_each_thread
@pytest.mark.parametrize(
    "transaction",
    [handler_returns, handler_logs_and_returns, inner_handler_swallows, work_is_suppressed],
)
@pytest.mark.parametrize("cause_loss", [break_lock, lose], ids=["first step", "second step"])
def test_block_that_swallows_the_first_interrupt_does_not_commit(cause_loss, transaction, run):
    def lose_lock(held):
        cause_loss(held)
        wait_until_traced(held)

    def invoice():
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.execute("CREATE TABLE lines (number)")
            with pytest.raises(redlatch.LockLost), redlatch.lock("x", **PATIENT) as held:
                transaction(database, partial(add_lines, database, partial(lose_lock, held)))
            database.commit()  # the worker's next task
            return database.execute("SELECT count(*) FROM lines").fetchone()

    assert run(invoice) == (0,)


def test_first_interrupt_does_not_count_as_an_inner_jobs_failure(agent):
    agent.reply("check", error("lost"))
    outer = redlatch.lock("x")
    with pytest.raises(redlatch.LockLost), outer, redlatch.once("job", every=LONG):
        outer._held._hold.record_loss(redlatch.LockLost("lost"))
        raise outer._interrupter._next_interrupt()
    assert agent.sent("release", "interrupted")[0]


def test_stale_value_does_not_swallow_the_first_interrupt():
    def load():
        if blocks:
            lose(blocks[0])
            until(lambda: False)
        return "old"

    blocks, steps, cache = [], [], TimedCache()
    price = redlatch.cached("price", cache=cache, keep=60, stale=LONG)(load)
    price()
    cache.now += 61
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        blocks.append(held)
        try:
            price()
        except Exception:
            steps.append("rolled back")
            raise
    assert steps == ["rolled back"]


def installed(package, source):
    """Return the names of a module that seems to be installed in site-packages."""
    scope = {"__name__": package}
    exec(compile(source, f"/environment/site-packages/{package}/__init__.py", "exec"), scope)
    return scope


def request_during_loss(call):
    """Lose a lock during a library's call, and return the steps that the call completed."""
    requests, responses, steps = queue.SimpleQueue(), queue.SimpleQueue(), []

    def respond():
        requests.get()
        lose(held)
        wait_until_traced(held, 5)
        for _ in range(2):
            responses.put(None)

    server = threading.Thread(target=respond)
    server.start()
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        call(partial(requests.put, None), responses.get, steps.append)
        until(lambda: False)
    server.join()
    return steps


def client(package, function="get"):
    source = f"def {function}(send, receive, note): send(); receive(); receive(); note('returned')"
    return installed(package, source)[function]


@on_each_thread
def test_call_into_any_library_gets_time_to_return(run, monkeypatch):
    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", LONG)
    assert run(lambda: request_during_loss(client("unlisted"))) == ["returned"]


@on_each_thread
def test_call_into_a_library_is_interrupted_after_that_time(run, monkeypatch):
    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", 0)
    assert run(lambda: request_during_loss(client("unlisted"))) == []


@on_each_thread
@pytest.mark.parametrize(
    "package", ["pymysql", "mysql", "pg8000", "pymemcache", "memcache", "asgiref"]
)
def test_call_into_a_fragile_client_always_returns(package, run, monkeypatch):
    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", 0)
    assert run(lambda: request_during_loss(client(package))) == ["returned"]


RETRYING = """
def retry(request, note):
    try:
        request()
    except Exception:
        pass
    note("retried")
"""


def test_loops_that_swallow_every_exception_end():
    handlers = []
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        while True:
            try:
                while True:
                    try:
                        lose(held)
                        until(lambda: False)
                    except Exception:
                        handlers.append("inner")
            except Exception:
                handlers.append("outer")
    assert handlers == ["inner", "outer"]


@on_each_thread
def test_library_that_swallows_the_first_interrupt_gets_no_more_time(run, monkeypatch):
    def request(held):
        lose(held)
        while True:
            abs(1)

    def work():
        steps = []
        with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
            installed("retrying", RETRYING)["retry"](partial(request, held), steps.append)
        return steps

    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", LONG)
    assert run(work) == []


@pytest.mark.parametrize(("time_left", "library_time"), [(5, 4.5), (2, 1.9), (1, 0.9), (0, 1)])
def test_librarys_time_ends_before_the_lease(agent, time_left, library_time):
    interrupter, lost_at = Interrupter(None), _platform.now()
    interrupter.fire(stop_by=lost_at + time_left)
    assert interrupter._library_deadline - lost_at == pytest.approx(library_time)


@pytest.mark.parametrize("function", ["acquire", "release", "close"])
def test_librarys_function_with_a_fragile_name_is_completed(function, monkeypatch):
    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", 0)
    call = client("unlisted", function)
    assert on_another_thread(lambda: request_during_loss(call)) == ["returned"]


APPLICATION = """
def close(lose):
    lose()
    while True:
        abs(1)

def bill(customers, charge, record):
    for customer in customers:
        charge(customer)
        record(customer)

def in_block(block, function, *args):
    with block:
        function(*args)
"""


@pytest.mark.parametrize("form", ["with", "decorator"])
def test_installed_application_is_not_a_library(form, monkeypatch):
    def call(name, *args):
        if form == "decorator":
            return redlatch.lock(name, **PATIENT)(shop[name])(*args)
        return shop["in_block"](redlatch.lock(name, **PATIENT), shop[name], *args)

    def held(name):
        [hold] = [each for each in redlatch._holds._state.active if each.claim.name == name]
        return next(iter(hold.users))

    def charge(customer):
        charged.append(customer)
        if customer == 1:
            break_lock(held("bill"))
            wait_until_traced(held("bill"))

    monkeypatch.setattr(_interrupt, "LIBRARY_TIME", LONG)
    shop, charged, recorded = installed("shop", APPLICATION), [], []
    with pytest.raises(redlatch.LockLost):
        call("bill", itertools.count(), charge, recorded.append)
    assert charged == recorded == [0, 1]
    with pytest.raises(redlatch.LockLost):
        call("close", lambda: lose(held("close")))


MAIN = """
import contextlib, redlatch, shop.billing, support

def charge(customer):
    charged.append(customer)
    if customer == 1:
        support.command("break", held.name, "--yes", "--reason", "test")
        with contextlib.suppress(redlatch.LockLost):
            held.renew()  # the holder need not wait for a notification
        support.wait_until_traced(held)

charged, recorded = [], []
try:
    with redlatch.lock("x", ttl=support.LONG, margin=support.LONG / 4) as held:
        shop.billing.bill(range(5), charge, recorded.append)
except redlatch.LockLost:
    print(charged == recorded == [0, 1])
"""


def test_installed_application_that_runs_as_main_is_not_a_library(tmp_path):
    package = tmp_path / "site-packages" / "shop"
    package.mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "billing.py").write_text(APPLICATION)
    (package / "__main__.py").write_text(MAIN)
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.check_output(
        [sys.executable, "-m", "shop"], cwd=package.parent, env=environment, text=True
    )
    assert output.strip() == "True"


@pytest.mark.unix
def test_greenlet_stops_between_items(start):
    child = start("""
        from gevent import monkey
        monkey.patch_all()
        import gevent, itertools

        def bill():
            charged, recorded = [], []
            try:
                with redlatch.lock("x", max_hold=0.2, ttl=LONG, margin=LONG / 4):
                    for customer in itertools.count():
                        charged.append(customer)
                        time.sleep(0.1)
                        recorded.append(customer)
            except redlatch.LockLost:
                return charged == recorded

        say(gevent.spawn(bill).get())
    """)
    assert child.finish() == ["True"]
