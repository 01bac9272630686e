"""Which caller of fill loads after a load has failed or was canceled."""

import asyncio
import json
import time
import types
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from redlatch._agent._blocking import BlockingConnection
from redlatch._agent._multiplexed import MultiplexedConnection
from redlatch._cache import _fill
from support import LONG, DictCache, until


@pytest.fixture(autouse=True)
def no_earlier_timeouts():
    _fill._timeouts.clear()


@pytest.fixture
def clock(monkeypatch):
    """The clock by which fill measures its waits. Only the test advances it."""
    clock = types.SimpleNamespace(seconds=0)
    clock.now = lambda: clock.seconds
    monkeypatch.setattr(_fill, "_platform", clock)
    return clock


@pytest.fixture
def pauses(monkeypatch):
    """The pauses of the callers that have declined the lock. They last until pauses.over."""
    pauses = types.SimpleNamespace(seconds=[], over=False)

    async def block(seconds):
        pauses.seconds.append(seconds)
        until(lambda: pauses.over)

    async def suspend(seconds):
        pauses.seconds.append(seconds)
        await eventually(lambda: pauses.over)

    redlatch.who("x")  # an agent's start also pauses
    monkeypatch.setattr(BlockingConnection, "sleep", staticmethod(block))
    monkeypatch.setattr(MultiplexedConnection, "sleep", staticmethod(suspend))
    yield pauses
    pauses.over = True
    monkeypatch.undo()


async def eventually(condition):
    while not condition():
        await asyncio.sleep(0.01)


def loading(value):
    async def load():
        return value

    return load


@pytest.mark.parametrize("cache", [None, DictCache], ids=["lock store", "cache"])
def test_new_task_loads_after_a_canceled_load(cache, clock, pauses):
    options = {"keep": LONG, "cache": cache and cache()}
    lock = "x@fill" if cache else "x"

    def call(load):
        return asyncio.create_task(redlatch.fill_async("x", load, **options))

    async def hang():
        started.set()
        await asyncio.sleep(LONG)

    async def load_new():
        pauses.over = True
        return "new"

    async def main():
        first = call(hang)
        await started.wait()
        old = [call(loading("old")) for _ in range(500)]
        await eventually(lambda: redlatch.who(lock).waiters)
        await redlatch.who_async(lock)
        clock.seconds += 2
        new = call(load_new)
        await redlatch.who_async(lock)
        first.cancel()
        return await asyncio.gather(new, *old)

    started = asyncio.Event()
    assert set(asyncio.run(main())) == {"new"}


def test_new_thread_loads_after_a_failed_load(clock, pauses):
    def fail():
        old.append(pool.submit(redlatch.fill, "x", lambda: "old", keep=LONG))
        until(lambda: redlatch.who("x").waiters)
        clock.seconds += 2
        raise ConnectionError

    old = []
    with ThreadPoolExecutor() as pool:
        with pytest.raises(ConnectionError):
            redlatch.fill("x", fail, keep=LONG)
        until(lambda: pauses.seconds or old[0].done())
        assert redlatch.fill("x", lambda: "new", keep=LONG) == "new"
        pauses.over = True
    assert (old[0].result(), pauses.seconds) == ("new", [0.2])


class Timeout(BaseException):
    """Cancels a load in a thread, as the timeout of gevent does."""


def load_after_failure(clock, waited, load=lambda: "value", name="x", error=KeyError, **options):
    """Return the finished future of a call that has waited for a load that raised error."""

    def fail():
        waiter.append(pool.submit(redlatch.fill, name, load, keep=LONG, **options))
        until(lambda: redlatch.who(name).waiters)
        clock.seconds += waited
        raise error

    waiter = []
    with ThreadPoolExecutor() as pool, pytest.raises(error):
        redlatch.fill(name, fail, keep=LONG)
    return waiter[0]


def time_out_after_waiting(clock, name="x"):
    def time_out():
        raise Timeout

    assert isinstance(load_after_failure(clock, 2, time_out, name, wait=LONG).exception(), Timeout)


@pytest.mark.parametrize(("waited", "expected_pauses"), [(0.1, []), (2, [0.2]), (LONG, [1])])
def test_only_waiter_loads_after_a_limited_pause(waited, expected_pauses, clock, pauses):
    pauses.over = True
    assert (load_after_failure(clock, waited).result(), pauses.seconds) == (
        "value",
        expected_pauses,
    )


KEEPING_ORDER = pytest.mark.parametrize(
    "options", [{"wait": LONG}, {"keep_for": lambda _: 0}], ids=["wait", "keep_for"]
)


@KEEPING_ORDER
@pytest.mark.parametrize("error", [KeyError, Timeout])
def test_caller_with_wait_or_keep_for_accepts_its_turn(options, error, clock, pauses):
    pauses.over = True
    waiter = load_after_failure(clock, 2, error=error, **options)
    assert (waiter.result(), pauses.seconds) == ("value", [])


@KEEPING_ORDER
@pytest.mark.parametrize(
    ("name", "age", "expected_pauses"), [("x", 0, [0.2]), ("x", 60, []), ("other", 0, [])]
)
def test_any_caller_declines_soon_after_a_timeout(
    options, name, age, expected_pauses, clock, pauses
):
    pauses.over = True
    time_out_after_waiting(clock, name)
    clock.seconds += age
    waiter = load_after_failure(clock, 2, **options)
    assert (waiter.result(), pauses.seconds) == ("value", expected_pauses)


def test_pause_ends_with_the_wait(clock, pauses):
    pauses.over = True
    time_out_after_waiting(clock)
    assert (load_after_failure(clock, 20, wait=20.5).result(), pauses.seconds) == ("value", [0.5])


def test_declining_does_not_extend_the_wait(clock, pauses):
    def fail():
        waiter.append(pool.submit(redlatch.fill, "x", str, keep=LONG, wait=20))
        until(lambda: redlatch.who("x").waiters)
        clock.seconds += 20
        raise ConnectionError

    def outlast_waiter():
        pauses.over = True
        assert isinstance(waiter[0].exception(), redlatch.LockHeld)
        return "value"

    waiter = []
    time_out_after_waiting(clock)
    with ThreadPoolExecutor() as pool:
        with pytest.raises(ConnectionError):
            redlatch.fill("x", fail, keep=LONG)
        until(lambda: pauses.seconds or waiter[0].done())
        assert redlatch.fill("x", outlast_waiter, keep=LONG) == "value"


def test_waiter_declines_only_twice(clock, pauses, monkeypatch):
    """Otherwise a caller without a timeout would wait for as long as newer callers keep failing."""

    def fail_when_queued():
        until(lambda: redlatch.who("x").waiters)
        clock.seconds += 2
        raise ConnectionError

    def start_failing_load():
        failures.append(pool.submit(redlatch.fill, "x", fail_when_queued, keep=LONG))
        until(lambda: redlatch.who("x").holders)

    async def pause(seconds):
        start_failing_load()

    failures = []
    monkeypatch.setattr(BlockingConnection, "sleep", staticmethod(pause))
    with ThreadPoolExecutor() as pool:
        start_failing_load()
        assert redlatch.fill("x", lambda: "value", keep=LONG) == "value"
    assert [type(failure.exception()) for failure in failures] == [ConnectionError] * 3


def test_slow_grant_of_a_free_lock_is_not_declined(clock):
    def on_event(event):
        events.append(event.kind)
        clock.seconds += LONG

    events = []
    redlatch.configure(on_event=on_event)
    assert redlatch.fill("x", lambda: "value", keep=LONG) == "value"
    assert events == ["acquired", "released"]


TRAFFIC = """
    import asyncio, json

    async def load():
        await asyncio.sleep(4)
        return "value"

    async def request(timeout):
        fill = redlatch.fill_async("feed", load, keep=LONG, wait={wait})
        return await asyncio.wait_for(fill, timeout)

    async def main():
        requests = []
        for _ in range(160):
            requests += [asyncio.create_task(request(6)) for _ in range({batch})]
            await asyncio.sleep(1 / 8)
        results = await asyncio.gather(*requests, return_exceptions=True)
        say(json.dumps([result == "value" for result in results]))

    say(redlatch.who("feed").state)
    input()
    asyncio.run(main())
"""


@pytest.mark.proof
@pytest.mark.parametrize(("processes", "wait"), [(1, None), (4, None), (4, 6)])
def test_entry_fills_under_traffic_with_timeouts(processes, wait, start, monkeypatch, redis_url):
    """A load takes 4 s, and each request has 6 s. About 500 are waiting when a load fails."""

    def fail():
        for server in servers:
            server.proceed()
        until(lambda: len(redlatch.who("feed").waiters) == processes)
        time.sleep(4)
        raise ConnectionError

    monkeypatch.setenv("REDLATCH_URL", redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", f"traffic-{processes}-{wait}")
    source = TRAFFIC.format(wait=wait, batch=16 // processes)
    servers = [start(source) for _ in range(processes)]
    assert [server.read() for server in servers] == ["free"] * processes
    with pytest.raises(ConnectionError):
        redlatch.fill("feed", fail, keep=LONG)
    for server in servers:
        served = json.loads(server.read())
        assert all(served[len(served) // 2 :])
