"""redlatch.redis_py works with the libraries, limits and test tools of whole applications."""

# ruff: noqa: F811

import asyncio
import select
import subprocess
import time
from unittest import mock

import pytest
import redis
import redis.asyncio
from kombu.transport.redis import Mutex, MutexHeld, PrefixedStrictRedis

from adopted import (  # noqa: F401
    assert_converted,
    both_modules,
    converted,
    fallbacks,
    holding,
    in_event_loop,
    old,
    result,
    serve,
    who,
)
from redlatch.redis_py import _lock, adopt
from support import LONG, until

HOST = "127.0.0.1"


async def assert_each_client_falls_back(connect, name):
    for _ in range(3):
        _lock._server.cache_clear()  # ends the suspension
        async with converted(connect()) as client, holding(client.lock(name)) as lock:
            assert lock.fence is None and await result(lock.owned())


@pytest.mark.parametrize("keys", ["~*", "~app:*"])
def test_kombu_with_a_global_key_prefix(serve, keys, caplog):
    port = serve(f"port {{port}}\nuser app on >secret {keys} &* +@all")
    login = {"username": "app", "password": "secret"}

    def mutex():  # like a worker, which creates a client for each sweep
        client = PrefixedStrictRedis(HOST, port, global_keyprefix="app:", **login)
        return Mutex(adopt(client, renew="with"), "unacked_mutex", LONG)

    with redis.Redis(HOST, port) as admin:
        with admin.lock("app:unacked_mutex"), pytest.raises(MutexHeld), mutex():
            pass
        with mutex():
            assert admin.keys() == [b"app:unacked_mutex"]
    [warning] = fallbacks(caplog)
    assert "rewrites its keys" in warning


@both_modules
@in_event_loop
async def test_client_that_rewrites_keys_never_touches_the_original(
    redis_url, old, name, module, caplog
):
    class Tenant(module.Redis):
        def execute_command(self, *args, **options):
            args = [f"tenant:{name}" if arg == name else arg for arg in args]
            return super().execute_command(*args, **options)

    async with converted(Tenant.from_url(redis_url)) as client:
        with old.lock(name):  # another tenant's
            async with holding(client.lock(name, blocking=False)):
                assert old.exists(f"tenant:{name}")
    await assert_each_client_falls_back(lambda: Tenant.from_url(redis_url), name)
    assert len(fallbacks(caplog)) == 1


@both_modules
@in_event_loop
async def test_client_that_selected_another_database(redis_url, old, name, module, caplog):
    async with converted(module.Redis.from_url(redis_url)) as client:
        await result(client.execute_command("SELECT", 5))
        async with holding(client.lock(name, timeout=LONG)) as lock:
            assert lock.fence is None and await result(lock.owned())
            assert not old.exists(name)
    [warning] = fallbacks(caplog)
    assert "does not read the key" in warning


@both_modules
@pytest.mark.parametrize("cause", ["select.poll", "processes are forbidden", "missing"])
@in_event_loop
async def test_failure_to_start_the_agent_warns_once(
    redis_url, name, module, cause, caplog, monkeypatch, tmp_path
):
    with monkeypatch.context() as patch:
        if cause == "select.poll":
            patch.delattr(select, "poll")  # as eventlet does
        elif cause == "missing":
            patch.setenv("REDLATCH_BIN", str(tmp_path / "missing"))
        else:
            patch.setattr(subprocess, "Popen", mock.Mock(side_effect=RuntimeError(cause)))
        await assert_each_client_falls_back(lambda: module.Redis.from_url(redis_url), name)
    [warning] = fallbacks(caplog)
    assert cause in warning


def test_time_limit_while_the_agent_starts_reaches_the_caller(old, name, monkeypatch):
    class TimeLimit(Exception):
        pass

    with monkeypatch.context() as patch, pytest.raises(TimeLimit):
        patch.setattr(subprocess, "Popen", mock.Mock(side_effect=TimeLimit))
        adopt(old, renew="with").lock(name).acquire()


@both_modules
@in_event_loop
async def test_first_lock_while_the_clock_is_frozen(redis_url, name, module, monkeypatch):
    frozen = time.monotonic()
    async with converted(module.Redis.from_url(redis_url)) as client:
        with monkeypatch.context() as patch:
            patch.setattr(time, "monotonic", lambda: frozen)  # as freezegun does
            await assert_converted(client, name)


@both_modules
@in_event_loop
async def test_agent_honors_max_connections(serve, name, module):
    port, limit = serve("port {port}"), 1

    def agents_connections():
        return sum(each["name"] != "app" for each in admin.client_list())

    async def work():
        client = module.Redis(host=HOST, port=port, max_connections=limit, client_name="app")
        async with converted(client):
            await assert_converted(client, name)

    with redis.Redis(HOST, port, client_name="app") as admin:
        with admin.lock(name):
            waiters = asyncio.gather(*(asyncio.to_thread(asyncio.run, work()) for _ in range(3)))
            await asyncio.to_thread(
                until, lambda: who(f"redis://{HOST}:{port}", name).get("waiters")
            )
        await waiters
        until(lambda: 0 < agents_connections() <= limit)  # the server may not have seen who exit


@pytest.mark.parametrize(
    "target", ["redis.Redis", "redis.Redis.from_url", "redis.asyncio.Redis", "redis.RedisCluster"]
)
@pytest.mark.parametrize("autospec", [None, True])
def test_mock_is_returned_unchanged(target, autospec):
    with mock.patch(target, autospec=autospec) as patched:
        client = patched.return_value
        lock = client.lock
        assert adopt(client, renew="with") is client and client.lock is lock
        if not target.endswith("from_url"):
            assert adopt(patched, renew="with") is patched


@both_modules
@in_event_loop
async def test_real_client_is_converted_while_its_class_is_patched(redis_url, name, module):
    client = module.Redis.from_url(redis_url)
    with mock.patch("redis.Redis"), mock.patch("redis.asyncio.Redis"):
        async with converted(client):
            await assert_converted(client, name)
