"""How long a caller of fill waits if values do not stay in the cache."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

import redlatch
from redlatch._agent import _supervisor
from redlatch._cache import _concurrency, _fill
from support import LONG, DictCache, is_held, until


@pytest.mark.parametrize("asynchronous", [False, True])
def test_callers_share_a_load_that_began_after_they_called(asynchronous):
    cache, loads = DictCache(), []

    def load():
        loads.append(len(loads) + 1)
        if len(loads) == 1:
            redlatch.forget("x", cache=cache)
            later.extend(pool.submit(call, client) for client in clients)
            until(lambda: len(redlatch.who("x@fill").waiters) == len(clients))
        redlatch.forget("x", cache=cache)
        return loads[-1]

    def call(client):
        if not asynchronous:
            return client.fill("x", load, keep=LONG, cache=cache)
        fill = client.fill_async("x", lambda: asyncio.to_thread(load), keep=LONG, cache=cache)
        return asyncio.run(fill)

    with ExitStack() as stack, ThreadPoolExecutor(3) as pool:
        clients, later = [stack.enter_context(redlatch.Client()) for _ in range(3)], []
        assert call(redlatch) == 1
        assert [result.result() for result in later] == [2, 2, 2]
    assert call(redlatch) == 3


def test_caller_whose_wait_ends_uses_a_value_that_was_not_announced():
    cache, loaded = DictCache(), DictCache()
    redlatch.fill("x", lambda: "value", keep=LONG, cache=loaded)
    redlatch.forget("x@fill")

    # As if the lock store hangs after a load has begun: its value arrives, but its lock remains.
    with redlatch.lock("x@fill"), redlatch.Client(on_event=lambda _: cache.update(loaded)) as other:
        assert other.fill("x", str, keep=LONG, cache=cache, wait=0) == "value"
        other.configure(on_event=None)
        other.forget("x", cache=cache)
        with pytest.raises(redlatch.LockHeld):
            other.fill("x", str, keep=LONG, cache=cache, wait=0)


def test_unreliable_load_key_does_not_defeat_forget():
    cache, hidden = DictCache(), []

    def get(key):
        return hidden.pop() if hidden and key == "redlatch:load:x" else dict.get(cache, key)

    def set_unless_load(key, value, seconds):
        if key != "redlatch:load:x":
            cache[key] = value

    for edit in range(5):
        assert redlatch.fill("x", lambda edit=edit: edit, keep=LONG, cache=cache) == edit
        redlatch.forget("x", cache=cache)
        cache.get, cache.set, hidden[:] = get, set_unless_load, [None] * (edit % 2)


def test_caller_loads_for_itself_after_two_dropped_values(monkeypatch):
    cache, loads = DictCache(), []
    cache.set = lambda key, value, seconds: None
    call = _supervisor.Supervisor.call

    def overtake():
        loads.append("other")
        other.fill("x", str, keep=LONG, cache=cache)

    async def overtaken_call(self, transport, op, name, /, **fields):
        response = await call(self, transport, op, name, **fields)
        if op == "forget" and len(loads) < 5:
            overtake()
        return response

    def load():
        loads.append("locked" if is_held("x@fill") else "unlocked")

    monkeypatch.setattr(_fill, "_NOTIFY_MS", LONG * 1000)
    monkeypatch.setattr(_supervisor.Supervisor, "call", overtaken_call)
    with redlatch.Client() as other:
        overtake()
        redlatch.fill("x", load, keep=LONG, cache=cache)
    assert loads == ["other", "other", "unlocked"]


@pytest.fixture
def waiting(monkeypatch):
    """The calls that have missed and turned to the lock store."""
    requests, lead_or_wait = set(), _fill._Request._lead_or_wait

    async def counted(self, wait_ms):
        requests.add(self)
        return await lead_or_wait(self, wait_ms)

    monkeypatch.setattr(_fill._Request, "_lead_or_wait", counted)
    monkeypatch.setattr(_fill, "_NOTIFY_MS", LONG * 1000)
    return requests


@pytest.mark.unix
def test_thousand_waiting_tasks_fit_the_default_pool(redis_url, name, waiting):
    import redis.asyncio

    loads = []

    async def load():
        loads.append(1)
        while len(waiting) < 1000:
            await asyncio.sleep(0.01)
        return ["page"]

    async def main():
        async with redis.asyncio.from_url(redis_url, socket_timeout=None) as cache:
            calls = (redlatch.fill_async(name, load, keep=LONG, cache=cache) for _ in range(1000))
            return await asyncio.gather(*calls)

    redlatch.configure(redis_url)
    pages = asyncio.run(main())
    assert (pages, loads) == ([["page"]] * 1000, [1])
    assert len(set(map(id, pages))) == 1000


def test_waiting_threads_take_turns(waiting):
    class Cache(DictCache):
        def get(self, key):
            if key == "redlatch:value:x" and key in self:
                reading.append(key)
                proceed.wait()
            return super().get(key)

    def load():
        until(lambda: len(waiting) == 13)
        return "page"

    def reading_or_queued():
        queues = [
            queue for (_, limit, _), queue in _concurrency._queues.copy().items() if limit == 8
        ]
        return max([len(reading), *map(len, queues)])

    cache, reading, proceed = Cache(), [], threading.Event()
    with ThreadPoolExecutor(13) as pool:
        calls = [pool.submit(redlatch.fill, "x", load, keep=LONG, cache=cache) for _ in range(13)]
        until(lambda: len(reading) >= 8 and reading_or_queued() >= 12)
        concurrent = len(reading)
        proceed.set()
    assert concurrent == 8
    assert {call.result() for call in calls} == {"page"}


def test_canceled_and_failed_calls_pass_on_their_turns():
    class HungCache(DictCache):
        async def aget(self, key):
            reads.append(asyncio.get_running_loop().create_future())
            return await reads[-1]

    async def settle():
        for _ in range(10):
            await asyncio.sleep(0)

    async def main():
        fills = (redlatch.fill_async("x", str, keep=LONG, cache=cache) for _ in range(200))
        calls = list(map(asyncio.create_task, fills))
        await settle()
        assert len(reads) == 32
        for call in calls[:40]:
            call.cancel()
        await settle()
        assert len(reads) == 64
        for read in reads[32:]:
            read.set_exception(TimeoutError())
        await settle()
        assert len(reads) >= 128  # so a long queue does not wait for many timeouts
        for call in calls:
            call.cancel()
        await asyncio.gather(*calls, return_exceptions=True)

    cache, reads = HungCache(), []
    redlatch.configure(namespace="shop")
    asyncio.run(main())
    assert not _concurrency._queues


@pytest.mark.unix
@pytest.mark.parametrize("patch_threads", [True, False])
def test_greenlets_take_turns(patch_threads, start):
    program = start(f"""
        from gevent import monkey
        monkey.patch_all(thread={patch_threads})
        import gevent
        from support import DictCache

        class Cache(DictCache):
            def get(self, key):
                gevent.sleep(0)
                return b"1" if "version" in key else b"1 text\\npage"

        redlatch.configure(namespace="shop")
        options = dict(keep=LONG, cache=Cache())
        calls = [gevent.spawn(redlatch.fill, "x", str, **options) for _ in range(100)]
        say(*set(call.get() for call in calls))
    """)
    assert program.read() == "page"


@pytest.mark.parametrize("has_cache", [True, False])
def test_next_caller_loads_when_a_hung_load_reaches_its_limit(has_cache):
    def hang():
        began.set()
        proceed.wait()
        return "slow"

    began, proceed = threading.Event(), threading.Event()
    options = {"keep": LONG, "cache": DictCache() if has_cache else None, "ttl": 3600}
    with ThreadPoolExecutor(1) as pool, ExitStack() as cleanup:
        cleanup.callback(proceed.set)
        slow = pool.submit(redlatch.fill, "x", hang, max_hold=0.5, **options)
        began.wait()
        assert redlatch.fill("x", lambda: "new", **options) == "new"
    assert slow.result() == "slow"
    assert redlatch.fill("x", str, **options) == "new"
