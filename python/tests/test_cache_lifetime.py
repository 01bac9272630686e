"""Values that choose their own lifetime with keep_for."""

import asyncio
import json
import math
from datetime import timedelta

import pytest

import redlatch
from support import LONG, TimedCache, command, is_held, until

KEEP, STALE = 10 * LONG, 300
SECRET = "not-a-real-token"


@pytest.fixture(params=["fill", "fill_async", "cached", "cached_async"])
def fill(request):
    """A function that returns entry x. On a miss, it loads the given value."""

    def call(value, keep_for, **options):
        async def load_async():
            return value

        options.update(keep=KEEP, keep_for=keep_for)
        if request.param == "fill":
            return redlatch.fill("x", lambda: value, **options)
        if request.param == "fill_async":
            return asyncio.run(redlatch.fill_async("x", load_async, **options))
        if request.param == "cached":
            return redlatch.cached("x", **options)(lambda: value)()
        return asyncio.run(redlatch.cached("x", **options)(load_async)())

    return call


@pytest.fixture(params=["lock store", "cache", "stale"])
def storage(request):
    """The options that select where a value is kept."""
    if request.param == "lock store":
        return {}
    return {"cache": TimedCache(), "stale": STALE if request.param == "stale" else None}


def returning(duration):
    return lambda value: duration


def unexpected(value):
    pytest.fail("a hit called keep_for")


def failing_load():
    raise ConnectionError


# The result of keep_for, and the lifetime in seconds.
LIFETIMES = [
    (LONG, LONG),
    (LONG + 0.5, LONG + 0.5),
    (timedelta(seconds=2 * LONG), 2 * LONG),
    (2 * KEEP, KEEP),
    (10**400, KEEP),
    (math.inf, KEEP),
]


def test_lifetime_in_a_cache(fill):
    for duration, seconds in LIFETIMES:
        cache = TimedCache()
        assert fill("old", returning(duration), cache=cache) == "old"
        cache.now = seconds - 1
        assert fill("new", unexpected, cache=cache) == "old"
        cache.now = math.floor(seconds)
        assert fill("new", returning(duration), cache=cache) == "new"


def test_cache_does_not_keep_a_value_that_lasts_less_than_a_second(fill):
    cache = TimedCache()
    assert fill("old", returning(0.9), cache=cache) == "old"
    assert fill("new", returning(0.9), cache=cache) == "new"


def test_keep_is_still_rounded_up_if_the_value_lasts_longer():
    options = {"keep": 0.5, "keep_for": returning(LONG), "cache": TimedCache()}
    assert redlatch.fill("x", lambda: "old", **options) == "old"
    assert redlatch.fill("x", lambda: "new", **options) == "old"


def test_lifetime_in_the_lock_store(fill):
    for duration, seconds in LIFETIMES:
        assert fill("old", returning(duration)) == "old"
        assert fill("new", unexpected) == "old"
        [entry] = json.loads(command("ls", "--json"))["locks"]
        assert seconds - LONG / 2 < entry["seal"]["left_ms"] / 1000 <= seconds, entry
        redlatch.forget("x")


def test_value_expires_in_the_lock_store(fill):
    options = {"keep_for": lambda token: token["expires_in"], "serializer": json}
    old, new = {"expires_in": 0.0001}, {"expires_in": LONG}
    assert fill(old, **options) == old
    until(lambda: fill(new, **options) == new)


def test_stale_counts_from_the_end_of_the_lifetime(fill):
    cache = TimedCache()
    options = {"cache": cache, "stale": STALE}
    assert fill("10", int, **options) == "10"
    cache.now = 9
    assert fill("20", int, **options) == "10"
    cache.now = 10
    assert fill("20", int, **options) == "20"
    cache.now += 20 + STALE - 1
    assert redlatch.fill("x", failing_load, keep=KEEP, **options) == "20"
    cache.now += 1
    with pytest.raises(ConnectionError):
        redlatch.fill("x", failing_load, keep=KEEP, **options)


def test_value_that_is_not_kept_ends_the_stale_value(fill):
    cache = TimedCache()
    options = {"cache": cache, "stale": STALE}
    assert fill("10", int, **options) == "10"
    cache.set("redlatch:fresh:x", b"", 0)  # after this eviction, both copies of the value remain
    assert fill("0", int, **options) == "0"
    with pytest.raises(ConnectionError):
        redlatch.fill("x", failing_load, keep=KEEP, **options)


def test_value_without_a_lifetime_is_not_kept(fill, storage, caplog):
    for duration in 0, -1, -math.inf, timedelta(seconds=-1):
        assert fill(str(duration), returning(duration), **storage) == str(duration)
    assert caplog.messages == []

    for keep_for, problem in [
        (int, "raised ValueError"),
        (str, "returned str"),
        (returning(None), "returned NoneType"),
        (returning(True), "returned bool"),
        (returning(math.nan), "returned NaN"),
    ]:
        caplog.clear()
        assert fill(SECRET + problem, keep_for, **storage) == SECRET + problem
        [warning] = caplog.messages
        assert f"'x' was not cached, because keep_for {problem}" in warning
        assert SECRET not in caplog.text
    assert fill("last", returning(LONG), **storage) == "last"


def test_waiters_take_turns_if_values_are_not_kept(storage):
    lock = "x@fill" if storage else "x"
    loading = []

    async def call(value):
        async def load():
            loading.append(value)
            assert await asyncio.to_thread(is_held, lock)
            assert loading == [value]
            return loading.pop()

        return await redlatch.fill_async("x", load, keep=KEEP, keep_for=returning(0), **storage)

    async def main():
        return await asyncio.gather(*map(call, "abcdefgh"))

    assert asyncio.run(main()) == list("abcdefgh")


def test_keep_for_must_be_a_regular_function(fill):
    for keep_for in 60, asyncio.sleep:
        with pytest.raises(TypeError, match=r"keep_for (must be a function|is not awaited)"):
            fill("value", keep_for)
