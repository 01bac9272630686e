"""Stale values, outages of the lock store, and a cache that is shared with v0.4."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from redlatch._cache import _fill
from support import LONG, TimedCache, is_held

KEEP, STALE = 60, 300


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """Keep a slow machine from looking like an outage."""
    monkeypatch.setattr(_fill, "_RETRY_MS", LONG * 1000)


@pytest.fixture
def cache():
    return TimedCache()


@pytest.fixture(params=["fill", "fill_async"])
def fill(request, cache):
    """A function that fills entry x. Its load is a function, or the value to load."""

    def call(load, client=redlatch, **options):
        function = load if callable(load) else lambda: load
        options = {"keep": KEEP, "stale": STALE, "cache": cache, **options}
        if request.param == "fill":
            return client.fill("x", function, **options)
        return asyncio.run(client.fill_async("x", lambda: asyncio.to_thread(function), **options))

    return call


@pytest.fixture
def down(patient, monkeypatch):
    """A client whose store refuses connections, and the waits that it has given up."""
    monkeypatch.setattr(_fill, "_RETRY_MS", 1)
    monkeypatch.setattr(_fill, "_OUTAGE_PAUSE", LONG)
    events = []
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        url = f"redis://127.0.0.1:{reserved.getsockname()[1]}"
        with redlatch.Client(url, on_event=events.append) as client:
            yield client, events
            client._supervisor._current.process.frozen = True  # skips the withdrawal of its claims


def fail():
    raise redlatch.LockHeld("the database is down")


def test_one_caller_reloads_and_the_others_do_not_wait(fill, cache, caplog):
    def reload():
        with ThreadPoolExecutor() as pool:
            assert list(pool.map(fill, ["unexpected"] * 2, [redlatch, other])) == [old, old]
        return old + 1

    assert fill(0) == 0
    with redlatch.Client() as other:
        for old in range(2):
            cache.now += KEEP - 1
            assert fill("unexpected") == old
            cache.now += 1
            assert fill(reload) == old + 1
    assert not caplog.text


def test_failed_reload_serves_the_old_value_until_it_ends(fill, cache, caplog):
    fill("old")
    cache.now = KEEP + STALE - 1
    assert fill(fail) == "old"
    assert "the database is down" in caplog.text
    cache.now += 1
    with pytest.raises(redlatch.LockHeld, match="database"):
        fill(fail)


def test_forget_ends_the_stale_value_and_its_reload(fill, cache):
    def reload():
        redlatch.forget("x", cache=cache)
        with pytest.raises(redlatch.LockHeld):
            fill("unexpected", wait=0)
        return "outdated"

    fill("old")
    cache.now = KEEP
    assert fill(reload) == "outdated"
    assert fill("new") == "new"


@pytest.mark.unix
def test_stale_value_in_real_caches(redis_url, name):
    import redis.asyncio
    from django.core.cache.backends.redis import RedisCache

    async def load():
        return "reloaded"

    async def reload_async(cache):
        server.delete(*expired)
        value = await redlatch.fill_async(name, load, cache=cache, **options)
        server.delete(*expired)
        return value

    async def reload_with_redis_asyncio():
        async with redis.asyncio.Redis.from_url(redis_url, socket_timeout=None) as client:
            return await reload_async(client)

    options, django = {"keep": LONG, "stale": LONG}, RedisCache(redis_url, {})
    keys = [f"redlatch:{kind}:{name}" for kind in ("value", "fresh")]
    expired = keys + [django.make_key(key) for key in keys]
    with redis.Redis.from_url(redis_url, socket_timeout=None, decode_responses=True) as server:
        for cache, reload in (server, reload_with_redis_asyncio()), (django, reload_async(django)):
            for value in "first", "unexpected":
                assert redlatch.fill(name, value.title, cache=cache, **options) == "First"
            assert asyncio.run(reload) == "reloaded"
            assert redlatch.fill(name, fail, cache=cache, **options) == "reloaded"
        assert LONG < server.ttl(f"redlatch:stale:{name}") <= 2 * LONG


def test_cache_is_shared_with_v04(fill, cache):
    def read_as_v04():
        version, entry = cache.get("redlatch:version:x"), cache.get("redlatch:value:x") or b""
        header, _, data = entry.partition(b"\n")
        return data.decode() if version and header == version + b" text" else None

    # Recorded from v0.4.
    cache.set("redlatch:version:x", b"d24e5568d9d51e988653672d8370ec4b", 3660)
    cache.set("redlatch:value:x", b'd24e5568d9d51e988653672d8370ec4b json\n{"price":10}', 60)
    assert fill(fail) == fill(fail, stale=None) == {"price": 10}

    for value in "loaded", "reloaded":
        cache.now += KEEP
        assert read_as_v04() is None
        assert fill(value) == read_as_v04() == value
    redlatch.forget("x", cache=cache)
    assert read_as_v04() is None

    fill("old")
    cache.now += KEEP
    cache.set("redlatch:version:x", b"none", 1)  # forget in v0.4
    with pytest.raises(redlatch.LockHeld, match="database"):
        fill(fail)


def test_outage_delays_only_the_first_miss(fill, cache, down, caplog):
    client, events = down
    options = {"client": client, "on_unavailable": "load"}
    for value in "ab":
        assert fill(value, **options) == fill(fail, **options) == value
        cache.now += KEEP
        assert fill(value.upper, **options) == value.upper()
        client.forget("x", cache=cache)
        assert fill(value, cache=None, stale=None, **options) == value
    assert [event.kind for event in events].count("refused") == len(caplog.records) == 1


def test_slow_or_rejecting_store_is_not_an_outage(private_redis_url, monkeypatch, caplog):
    import redis

    monkeypatch.setattr(_fill, "_RETRY_MS", 1)
    options = {"keep": KEEP, "on_unavailable": "load", "wait": 0.01}
    with redis.from_url(private_redis_url) as server, redlatch.Client(private_redis_url) as client:
        client.who("slow")  # starts the agent
        server.client_pause(300)
        assert client.fill("slow", lambda: "value", **options) == "value"
        assert not caplog.records

        server.replicaof("127.0.0.1", server.get_connection_kwargs()["port"])
        with pytest.raises(redlatch.Unavailable, match="READONLY"):
            client.fill("rejected", fail, **options)


def test_unlocked_load_does_not_defeat_forget(fill, cache, down):
    client, _ = down
    options = {"client": client, "on_unavailable": "load"}

    def outdated():
        client.forget("x", cache=cache)
        assert fill("new", **options) == "new"
        return "old"

    assert fill(outdated, **options) == "old"
    assert fill("newer", **options) == "new"


def test_outage_is_an_error_by_default_unless_a_value_is_stale(cache, down):
    client, _ = down
    options = {"keep": KEEP, "stale": STALE, "cache": cache, "wait": 0.001}
    redlatch.fill("x", lambda: "old", keep=KEEP, stale=STALE, cache=cache)
    cache.now = KEEP
    assert client.fill("x", lambda: "new", **options) == "old"
    client.forget("x", cache=cache)
    with pytest.raises(redlatch.Unavailable):
        client.fill("x", lambda: "new", **options)


def test_loads_use_the_lock_again_after_an_outage(fill, cache):
    with redlatch.Client() as client:
        client._supervisor.unavailable_until = 1e-9  # the pause has ended
        for _ in range(2):
            assert fill(lambda: is_held("x@fill"), client=client, on_unavailable="load") is True
            client.forget("x", cache=cache)


def test_error_of_the_load_is_not_an_outage(fill):
    errors = [redlatch.Unavailable("of another lock")]

    def load():
        raise errors.pop()

    with pytest.raises(redlatch.Unavailable, match="another lock"):
        fill(load, on_unavailable="load")


def test_keep_for_applies_to_a_load_without_the_lock(fill, cache, down):
    client, _ = down
    options = {"client": client, "on_unavailable": "load", "keep_for": int}
    assert [fill(value, **options) for value in ("0", "10", "20")] == ["0", "10", "10"]
    cache.now = 10
    assert fill("20", **options) == "20"
