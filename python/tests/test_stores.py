"""The basic operations on every store."""

import asyncio
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import golang
import pages
import redlatch
import shop
from support import DictCache, until

STORES = [
    "files",
    "redis",
    "plain",
    "sentinel",
    "cluster",
    "redlock",
    "postgres",
    "mysql",
    "etcd",
    "zookeeper",
]
EXCLUSIVE_ONLY = {"plain", "redlock"}
HOUR = 3600


@pytest.fixture(scope="module", params=STORES)
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def url(kind, redis_url, tmp_path_factory):
    if kind == "files":
        yield f"file:{tmp_path_factory.mktemp('locks')}"
    elif kind == "plain":
        yield f"{redis_url}?plain=true"
    else:
        with golang.start_store(kind) as url:
            yield url


@pytest.fixture(scope="module")
def client(url):
    with redlatch.Client(url) as client:
        yield client


@pytest.fixture(scope="module")
def other(url):
    """A client with its own agent, so that only the store connects it to the first."""
    with redlatch.Client(url) as client:
        yield client


def test_lock_excludes_until_released(client, other, name):
    with client.lock(name) as first:
        first.renew(30)
        with pytest.raises(redlatch.LockHeld):
            other.acquire(name, wait=0)
    with other.lock(name) as second:
        assert second.fence > first.fence


@pytest.mark.parametrize("kind", ["mysql"], indirect=True)
def test_readme_example(url):
    args = [sys.executable, "-c", pages.example("README.md", "one worker at a time")]
    printed = subprocess.check_output(args, env={**os.environ, "REDLATCH_URL": url}, text=True)
    assert "one worker at a time" in printed


def test_who_names_the_holder(client, other, name):
    assert not other.who(name).holders
    with client.lock(name, note="importing"):
        [holder] = other.who(name).holders
    assert (holder.pid, holder.note) == (os.getpid(), "importing")


def test_threads_and_tasks_lose_no_update(client, other, name, monkeypatch, tmp_path):
    def in_thread():
        with client.lock(name) as held:
            shop.update_order(1, held.fence)

    async def in_task():
        async with other.lock(name) as held:
            await shop.update_order_async(1, held.fence)

    async def main():
        threads = [asyncio.to_thread(in_thread) for _ in range(5)]
        await asyncio.gather(*threads, *(in_task() for _ in range(5)))

    monkeypatch.chdir(tmp_path)
    asyncio.run(main())
    shop.assert_serialized(1, 10)


@pytest.mark.parametrize(
    ("mode", "excluded"),
    [({"shared": True}, {}), ({"slots": 2}, {"slots": 2})],
    ids=["shared", "slots"],
)
def test_two_holders(kind, client, other, name, mode, excluded):
    if kind in EXCLUSIVE_ONLY:
        with pytest.raises(redlatch.LockError, match="support"):
            client.acquire(name, **mode)
        return
    with client.lock(name, **mode), other.lock(name, **mode), ThreadPoolExecutor() as pool:
        third = pool.submit(client.acquire, name, wait=0, **excluded)
        assert isinstance(third.exception(), redlatch.LockHeld)


def test_once_counts_only_success(client, other, name):
    with pytest.raises(KeyError), client.once(name, every=HOUR, wait=HOUR):
        raise KeyError
    with client.once(name, every=HOUR, wait=HOUR) as run:
        run.result = "sent"
    with pytest.raises(redlatch.AlreadyDone) as done, other.once(name, every=HOUR, wait=HOUR):
        pass
    assert done.value.result == "sent"


def test_only_the_first_mark_succeeds(client, other, name):
    assert client.mark(name, every=HOUR)
    assert not other.mark(name, every=HOUR)


def test_fill_loads_once(client, other, name):
    assert client.fill(name, lambda: "first", keep=HOUR) == "first"
    assert other.fill(name, lambda: "second", keep=HOUR) == "first"


def test_lock_of_an_overlapping_load_expires(client, other, monkeypatch, name):
    events = []
    monkeypatch.setattr(client._supervisor.settings, "on_event", events.append)
    monkeypatch.setattr("redlatch._cache._fill._NOTIFY_MS", 50)

    @client.cached(name + "/{id}", keep=HOUR)
    def product(id):
        return product("7") if id == 7 else events[-1].name

    second_lock = product(7)
    assert second_lock != f"{name}/7"
    until(lambda: other.who(second_lock).state == "free")


def test_lock_all_excludes_each_name(client, other, name):
    with client.lock_all([f"{name}/a", f"{name}/b"]), pytest.raises(redlatch.LockHeld):
        other.acquire_all([name, f"{name}/b"], wait=0)


def test_detached_lock_is_resumed(kind, client, other, name):
    with client.lock(name) as held:
        if kind == "zookeeper":
            with pytest.raises(redlatch.LockError, match="cannot be detached"):
                held.detach()
            return
        token = held.detach(ttl=600)
    with other.resume(name, token) as resumed:
        assert resumed.fence >= held.fence
    other.acquire(name, wait=120).release()


def test_evicted_value_is_loaded_again(client, other, name):
    cache = DictCache()
    for fill, value in (client.fill, 1), (other.fill, 2):
        assert fill(name, lambda value=value: value, keep=HOUR, cache=cache) == value
        cache.clear()
