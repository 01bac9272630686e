"""fill with the application's cache, forget and escape."""

import asyncio
import json
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
import redlatch.testing
from golang import REPOSITORY
from support import LONG, DictCache, command, kill_agent, until

PAGE = "é" * 100_000


@pytest.fixture(params=["redis-py", "decode_responses", "django"])
def cache(request, redis_url):
    import redis
    from django.core.cache.backends.redis import RedisCache

    if request.param == "django":
        yield RedisCache(redis_url, {})
        return
    decode = request.param == "decode_responses"
    with redis.Redis.from_url(redis_url, decode_responses=decode, socket_timeout=None) as client:
        yield client


def unexpected():
    raise AssertionError("the value was loaded again")


@pytest.mark.unix
def test_values_keep_their_type(cache, name):
    for i, value in enumerate([PAGE, "", b"a\nb", {"a": [1, 2.5]}, None, 0]):
        for load in (lambda value=value: value, unexpected):
            got = redlatch.fill(f"{name}/{i}", load, keep=LONG + 0.5, cache=cache)
            assert (got, type(got)) == (value, type(value))


@pytest.mark.unix
def test_each_miss_is_loaded_once(redis_url, name):
    import redis

    loads = []

    def load():
        loads.append(f"{len(loads)} {PAGE}")
        return loads[-1]

    server = redis.Redis.from_url(redis_url, socket_timeout=None)
    with server, redlatch.Client() as other, ThreadPoolExecutor(8) as pool:
        misses = [
            lambda: None,
            lambda: server.delete(f"redlatch:value:{name}"),
            lambda: server.delete(f"redlatch:version:{name}"),
            lambda: other.forget(name, cache=server),
        ]
        for count, miss in enumerate(misses, 1):
            miss()
            fills = [redlatch.fill, other.fill] * 4
            calls = [pool.submit(fill, name, load, keep=LONG, cache=server) for fill in fills]
            assert {call.result() for call in calls} == {loads[-1]}
            assert len(loads) == count
        assert 0 < server.ttl(f"redlatch:value:{name}") <= LONG


@pytest.mark.parametrize("kind", ["redis.asyncio", "django"])
@pytest.mark.unix
def test_asynchronous_caches(kind, redis_url, name):
    import redis.asyncio
    from django.core.cache.backends.redis import RedisCache

    loads = 0

    async def load():
        nonlocal loads
        loads += 1
        await asyncio.sleep(0)
        return b"\xff" * loads

    async def main():
        async with redis.asyncio.Redis.from_url(redis_url, socket_timeout=None) as client:
            cache = RedisCache(redis_url, {}) if kind == "django" else client
            for want in b"\xff", b"\xff\xff":
                calls = (redlatch.fill_async(name, load, keep=LONG, cache=cache) for _ in range(10))
                assert set(await asyncio.gather(*calls)) == {want}
                await redlatch.forget_async(name, cache=cache)
            with pytest.raises(TypeError, match="fill_async"):
                redlatch.fill(name, unexpected, keep=LONG, cache=client)

    asyncio.run(main())


def test_hit_needs_no_agent(monkeypatch):
    cache = DictCache()
    monkeypatch.setenv("REDLATCH_NAMESPACE", "a")
    with redlatch.Client() as configured, redlatch.Client(namespace="b") as other:
        assert configured.fill("x", lambda: "of a", keep=LONG, cache=cache) == "of a"
        assert other.fill("x", lambda: "of b", keep=LONG, cache=cache) == "of b"
        with configured.lock("y") as held:
            pass
        kill_agent(held)
        monkeypatch.setenv("REDLATCH_BIN", "/nonexistent")
        for client in configured, redlatch.Client(namespace="a"):
            assert client.fill("x", unexpected, keep=LONG, cache=cache) == "of a"


def test_close_rereads_the_namespace(monkeypatch):
    cache = DictCache()
    for namespace in "ab":
        monkeypatch.setenv("REDLATCH_NAMESPACE", namespace)
        assert redlatch.fill("x", namespace.upper, keep=LONG, cache=cache) == namespace.upper()
        redlatch.close()


@pytest.mark.parametrize("broken", [False, True], ids=["holding", "lost"])
def test_earlier_load_does_not_defeat_forget(broken):
    cache = DictCache()

    def stale():
        if broken:
            command("break", "x@fill", "--now", "--yes", "--reason", "test")
        redlatch.forget("x", cache=cache)
        return "old"

    assert redlatch.fill("x", stale, keep=LONG, cache=cache) == "old"
    assert redlatch.fill("x", lambda: "new", keep=LONG, cache=cache) == "new"


@pytest.mark.filterwarnings("ignore:caching changes this tuple")
def test_load_that_lost_its_lock_keeps_the_newer_value():
    cache = DictCache()

    def stale():
        redlatch.close()  # ends the hold
        assert redlatch.fill("x", lambda: "new", keep=LONG, cache=cache) == "new"
        return ("old",)

    assert redlatch.fill("x", stale, keep=LONG, cache=cache) == ["old"]
    assert redlatch.fill("x", unexpected, keep=LONG, cache=cache) == "new"


def test_forget_without_a_cache_waits_for_the_load():
    loading = threading.Event()

    def stale():
        loading.set()
        until(lambda: redlatch.who("x").waiters)
        return "old"

    redlatch.forget("x")
    with ThreadPoolExecutor() as pool:
        first = pool.submit(redlatch.fill, "x", stale, keep=LONG)
        loading.wait()
        with pytest.raises(redlatch.LockHeld):
            redlatch.forget("x", wait=0)
        redlatch.forget("x")
    assert first.result() == "old"
    assert redlatch.fill("x", lambda: "new", keep=LONG) == "new"


@pytest.mark.parametrize("damage", [pickle.dumps("other"), b"%b json\n{", b"%b pickle\nN.", 7])
def test_damaged_value_is_a_miss(damage):
    cache = DictCache({"redlatch:version:x": b"1"})
    has_version = isinstance(damage, bytes) and damage.startswith(b"%b")
    cache["redlatch:value:x"] = damage % b"1" if has_version else damage
    assert redlatch.fill("x", lambda: "loaded", keep=LONG, cache=cache) == "loaded"


def test_cache_that_stores_nothing_loads_each_time():
    cache = DictCache()
    cache.set = lambda key, value, seconds: None
    assert [redlatch.fill("x", lambda i=i: i, keep=LONG, cache=cache) for i in (1, 2)] == [1, 2]


@pytest.mark.filterwarnings("ignore:caching changes this tuple")
def test_errors_reach_the_caller_and_free_the_lock():
    cache = DictCache()
    job = redlatch.once("job", every=LONG)(lambda: "the job's result")
    job()
    with pytest.raises(redlatch.AlreadyDone):
        redlatch.fill("x", job, keep=LONG, cache=cache)
    with pytest.raises(TypeError, match="JSON"):
        redlatch.fill("x", object, keep=LONG, cache=cache)
    with pytest.raises(TypeError, match="get and set"):
        redlatch.fill("x", str, keep=LONG, cache={})
    assert redlatch.fill("x", lambda: (1, 2), keep=LONG, wait=0, cache=cache) == [1, 2]


def test_escape_agrees_with_go():
    vectors = json.loads((REPOSITORY / "testdata" / "escape.json").read_bytes())
    assert vectors
    for text, want in vectors.items():
        assert redlatch.escape(text) == redlatch.escape(text.encode()) == want
    assert redlatch.escape("\udcc3\udca9") != redlatch.escape("é")
    with pytest.raises(TypeError):
        redlatch.escape(42)


@pytest.mark.parametrize("store", ["mem:", "file:{directory}"])
def test_each_test_has_its_own_entries(store, tmp_path):
    cache = DictCache()
    redlatch.fill("x", lambda: "real", keep=LONG, cache=cache)
    for test in "first", "second":  # in a new container, a test gets the same directory again
        with redlatch.testing.override(store.format(directory=tmp_path)):
            assert redlatch.fill("x", test.upper, keep=LONG, cache=cache) == test.upper()
            assert redlatch.fill("x", str, keep=LONG, cache=cache) == test.upper()
            redlatch.forget("x", cache=cache)
            assert redlatch.fill("x", test.lower, keep=LONG, cache=cache) == test
    assert redlatch.fill("x", str, keep=LONG, cache=cache) == "real"
