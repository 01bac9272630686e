"""Refreshes a cached value beside callers, older loads and forget."""

import asyncio
import inspect
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import redlatch
from redlatch._cache import _fill
from support import LONG, TimedCache, is_held, until

KEEP, STALE = 60, 300


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """Keep a slow machine from looking like an outage."""
    monkeypatch.setattr(_fill, "_RETRY_MS", LONG * 1000)


@pytest.fixture
def cache():
    return TimedCache()


class Entry:
    """Entry x in one form of the API. A load is a function, or the value to load."""

    def __init__(self, form, cache):
        self._form = form
        self._cache = cache

    def get(self, load, client=redlatch, **options):
        return self._call(load, client, options, refresh=False)

    def refresh(self, load, client=redlatch, **options):
        return self._call(load, client, options, refresh=True)

    def forget(self):
        redlatch.forget("x", cache=self._cache)

    def _call(self, load, client, options, refresh):
        def blocking():
            return load() if callable(load) else load

        async def asynchronous():
            return await asyncio.to_thread(blocking)

        function = asynchronous if self._form.endswith("async") else blocking
        options = {"keep": KEEP, "stale": STALE, "cache": self._cache, **options}
        if self._form.startswith("fill"):
            result = getattr(client, self._form)("x", function, refresh=refresh, **options)
        else:
            cached = client.cached("x", **options)(function)
            result = cached.refresh() if refresh else cached()
        return asyncio.run(result) if function is asynchronous else result


@pytest.fixture(params=["cached", "fill_async"])
def entry(request, cache):
    return Entry(request.param, cache)


@pytest.fixture(params=["same agent", "other agent"])
def other(request):
    """The client of another caller."""
    with redlatch.Client() as client:
        yield redlatch if request.param == "same agent" else client


@pytest.fixture
def cut_off(patient, monkeypatch):
    """A client whose store refuses connections."""
    monkeypatch.setattr(_fill, "_RETRY_MS", 1)
    monkeypatch.setattr(_fill, "_OUTAGE_PAUSE", LONG)
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with redlatch.Client(f"redis://127.0.0.1:{reserved.getsockname()[1]}") as client:
            yield client
            client._supervisor._current.process.frozen = True  # skips the withdrawal of its claims


def fail():
    raise ConnectionError("the database is down")


def in_thread(function, *args, **kwargs):
    """Call a function outside the holds of this thread."""
    with ThreadPoolExecutor() as pool:
        return pool.submit(function, *args, **kwargs).result()


def has_waiter():
    return redlatch.who("x@fill").waiters


@pytest.mark.parametrize("entry", ["fill", "fill_async", "cached", "cached_async"], indirect=True)
def test_callers_get_the_old_value_during_a_refresh(entry, cache, other, caplog):
    def load():
        assert is_held("x@fill")
        assert in_thread(entry.get, "unexpected", other) == old
        return old + 1

    assert entry.refresh(0) == 0
    for old, age in enumerate([0, KEEP]):  # the old value is fresh, and then stale
        cache.now += age
        assert entry.refresh(load) == old + 1
        cache.now += KEEP - 1
        assert entry.get("unexpected", other) == old + 1
    assert not caplog.text


def test_failed_refresh_raises_and_keeps_the_old_value(entry):
    entry.get("old")
    with pytest.raises(ConnectionError):
        entry.refresh(fail)
    with pytest.raises(TypeError):
        entry.refresh(object())
    assert entry.get("unexpected") == "old"


def test_forget_during_a_refresh_wins(entry):
    def load():
        entry.forget()
        with pytest.raises(redlatch.LockHeld):
            in_thread(entry.get, "unexpected", wait=0)
        return "outdated"

    entry.get("old")
    assert entry.refresh(load) == "outdated"
    assert entry.get("new") == "new"


def test_caller_after_a_forget_does_not_use_the_refresh_that_it_waits_for(entry, other):
    def load():
        entry.forget()
        callers.append(pool.submit(entry.get, "new", other))
        until(has_waiter)
        return "outdated"

    callers = []
    entry.get("old")
    with ThreadPoolExecutor() as pool:
        entry.refresh(load)
    assert callers[0].result() == "new"


def test_refresh_does_not_revive_a_forgotten_value(entry):
    entry.get("old")
    entry.forget()
    with pytest.raises(ConnectionError):
        entry.refresh(fail)
    assert entry.get("new") == "new"


@pytest.mark.parametrize("older", ["miss", "failing miss", "stale value", "refresh"])
def test_refresh_loads_after_an_older_load(cache, other, older):
    def load():
        refreshes.append(pool.submit(entry.refresh, "after the write"))
        until(has_waiter)
        return fail() if older == "failing miss" else "before the write"

    entry, refreshes = Entry("cached", cache), []
    entry.get("old")
    cache.now += KEEP
    if older.endswith("miss"):
        entry.forget()
    with ThreadPoolExecutor() as pool, suppress(ConnectionError):
        (entry.refresh if older == "refresh" else entry.get)(load, other)
    assert refreshes[0].result() == entry.get("unexpected") == "after the write"


def test_refreshes_do_not_share_a_load_with_the_waiters_of_their_agent(cache):
    @redlatch.cached("x", keep=KEEP, stale=STALE, cache=cache)
    async def count():
        loads.append(None)
        number = len(loads)
        await may_return.wait()
        assert len(loads) == number, "two loads overlap"
        return number

    async def main():
        first = asyncio.create_task(count())
        await asyncio.to_thread(until, lambda: loads)
        waiters = asyncio.gather(*(call() for call in [count, count.refresh] * 4))
        await asyncio.to_thread(until, has_waiter)
        may_return.set()
        assert await first == 1
        assert sorted((await waiters)[1::2]) == [2, 3, 4, 5]
        assert await count() == 5

    loads, may_return = [], asyncio.Event()
    asyncio.run(main())


def test_load_without_the_lock_stores_its_value_if_the_load_key_is_absent(entry, cache, cut_off):
    def load():
        cache.set("redlatch:load:x", cache.get("redlatch:load:x"), 1)
        cache.now += 1  # the key expires during the load
        assert cache.get("redlatch:load:x") is None
        return "during the outage"

    assert entry.get(load, cut_off, on_unavailable="load") == "during the outage"
    assert entry.get("unexpected", cut_off, on_unavailable="load") == "during the outage"


def test_older_load_without_the_lock_keeps_a_refreshed_value(entry, cache, cut_off):
    def load():
        in_thread(entry.refresh, "after the write")
        return "before the write"

    entry.get("old")
    cache.now += KEEP
    assert entry.get(load, cut_off, on_unavailable="load") == "before the write"
    assert entry.get("unexpected") == "after the write"


def test_refresh_in_a_load_of_its_entry_is_a_deadlock(cache):
    entry = Entry("cached", cache)
    with pytest.raises(redlatch.LockHeld, match="already"):
        entry.get(lambda: entry.refresh("unexpected"))


def test_refresh_uses_keep_for(entry, cache):
    entry.get("old")
    assert entry.refresh("brief", keep_for=lambda _: 1) == entry.get("unexpected") == "brief"
    cache.now += 1
    assert entry.get("reloaded") == "reloaded"
    assert entry.refresh("not kept", keep_for=lambda _: 0) == "not kept"
    assert entry.get("new") == "new"


@pytest.mark.parametrize("options", [{"stale": None}, {"stale": 0}, {"stale": None, "cache": None}])
def test_refresh_requires_stale(entry, options):
    with pytest.raises(ValueError, match="refresh requires stale and cache: pass"):
        entry.refresh(fail, **options)


def test_refresh_must_be_a_flag(cache):
    with pytest.raises(TypeError, match="refresh must be True or False"):
        redlatch.fill("x", fail, keep=KEEP, stale=STALE, cache=cache, refresh=30)


def test_refresh_keeps_the_version_that_earlier_releases_read(cache):
    version = b"d24e5568d9d51e988653672d8370ec4b.0cc175b9c0f1b6a831c399e269772661"
    cache.set("redlatch:version:x", version, LONG)
    cache.set("redlatch:value:x", version + b" text\nold", KEEP)
    Entry("fill", cache).refresh("new")
    assert cache.get("redlatch:version:x") == cache.get("redlatch:fresh:x") == version
    assert cache.get("redlatch:value:x") == cache.get("redlatch:stale:x") == version + b" text\nnew"


def test_calls_that_print_the_same_name_are_refreshed_separately(cache):
    @redlatch.cached("x/{id}", keep=KEEP, stale=STALE, cache=cache)
    def describe(id):
        return f"{id!r} {state}"

    state = "old"
    assert [describe(7), describe("7")] == ["7 old", "'7' old"]
    state = "new"
    assert describe.refresh("7") == "'7' new"
    state = "newer"
    assert describe(7) == "7 old"
    assert describe.refresh(7) == "7 newer"
    assert [describe(7), describe("7")] == ["7 newer", "'7' new"]


def test_function_takes_over_an_entry_of_fill(cache):
    """Without its own label, the value could reach another call that prints the same name."""
    unlabeled, labeled = Entry("fill", cache), Entry("cached", cache)
    unlabeled.get("old")
    assert labeled.refresh("new") == unlabeled.get("unexpected") == "new"
    assert unlabeled.refresh("newer") == labeled.get("unexpected") == "newer"
    with pytest.raises(ConnectionError):
        labeled.refresh(fail)
    assert unlabeled.get("unexpected") == "newer"


def test_method_is_refreshed_with_its_instance(cache):
    options = {"keep": KEEP, "stale": STALE, "cache": cache}

    class Catalog:
        state = "old"

        @redlatch.cached("a/{id}", ignore=["self"], **options)
        def method(self, id=1):
            return f"{id} {self.state}"

        @classmethod
        @redlatch.cached("b/{id}", ignore=["cls"], **options)
        def of_class(cls, id=1):
            return f"{id} {cls.state}"

        @staticmethod
        @redlatch.cached("c/{id}", **options)
        def static(id):
            return f"{id} {Catalog.state}"

        @redlatch.cached("d/{id}", ignore=["self"], **options)
        async def asynchronous(self, id=1):
            return f"{id} {self.state}"

    class Outlet(Catalog):
        pass

    def read():
        values = outlet.method(7), outlet.of_class(7), outlet.static(7)
        return {*values, asyncio.run(outlet.asynchronous(7))}

    outlet = Outlet()
    assert read() == {"7 old"}
    Catalog.state = "new"
    Catalog.method.refresh(outlet, 7)
    Catalog.of_class.refresh(Outlet, 7)
    Catalog.static.refresh(7)
    asyncio.run(Catalog.asynchronous.refresh(self=outlet, id=7))
    Catalog.state = "unexpected"
    assert read() == {"7 new"}

    for args, kwargs in ((7,), {}), ((), {"id": 7}):
        with pytest.raises(TypeError, match=r"Catalog\.method\.refresh\(self, \.\.\.\)"):
            outlet.method.refresh(*args, **kwargs)
        with pytest.raises(TypeError, match=r"Catalog\.of_class\.refresh\(cls, \.\.\.\)"):
            Catalog.of_class.refresh(*args, **kwargs)
        with pytest.raises(TypeError, match="pass self too"):
            asyncio.run(outlet.asynchronous.refresh(*args, **kwargs))
    assert inspect.iscoroutinefunction(outlet.asynchronous.refresh)  # schedulers check this


def test_function_may_have_parameters_of_any_name(cache):
    @redlatch.cached("x/{cls}/{refresh}", keep=KEEP, stale=STALE, cache=cache)
    def function(cls, refresh):
        return cls + refresh

    assert function.refresh(1, refresh=2) == function(1, refresh=2) == 3
