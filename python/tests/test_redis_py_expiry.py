"""adopt's ttl limits the lease of renewed locks, and a lock from acquire reports its expiry."""

# ruff: noqa: F811

import asyncio
import gc
import math
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta

import pytest
import redis
from redis.exceptions import LockError, LockNotOwnedError

from adopted import (  # noqa: F401
    both_modules,
    converted,
    holding,
    in_event_loop,
    old,
    result,
    stop_agent,
    who,
)
from redlatch._agent._blocking import run
from redlatch.redis_py import Lock, adopt
from redlatch.redis_py._hold import SharedConnection
from support import LONG, until

TTL = LONG
TIMEOUT = 10 * TTL
YEAR = 365 * 24 * 3600
SHORT_TIMEOUT = 0.05


def about(seconds):
    """Match an expiry that was set during the test."""
    return pytest.approx(seconds, abs=600)


def limited(client, renew="with"):
    return adopt(client, renew=renew, ttl=TTL)


@both_modules
@pytest.mark.parametrize(
    ("timeout", "lease"), [(None, TTL), (TIMEOUT, TTL), (2 * YEAR, TTL), (TTL / 2, TTL / 2)]
)
@in_event_loop
async def test_lease_is_the_shorter_of_ttl_and_timeout(
    redis_url, old, name, module, timeout, lease
):
    async with converted(module.Redis.from_url(redis_url)) as client:
        lock = limited(client).lock(name, timeout=timeout)
        async with holding(lock):
            assert lock.fence and lock.timeout == timeout
            assert old.ttl(name) == about(lease)


@pytest.mark.parametrize("renew", [False, "with", True])
@pytest.mark.parametrize(("timeout", "expiry"), [(None, -1), (TIMEOUT, about(TIMEOUT))])
def test_ttl_applies_only_to_renewed_locks(old, name, renew, timeout, expiry):
    client = limited(old, renew)
    with client.lock(name, timeout=timeout):
        assert client.ttl(name) == (about(TTL) if renew else expiry)
    with client.lock(name, timeout=timeout, lock_class=Lock):
        assert client.ttl(name) == expiry
    lock = client.lock(name, timeout=timeout)
    lock.acquire()
    assert client.ttl(name) == (about(TTL) if renew is True else expiry)
    lock.release()
    assert lock.acquire(token="a fallback") and lock.fence is None
    assert client.ttl(name) == expiry


@pytest.mark.parametrize("timeout", [None, TIMEOUT])
def test_ttl_applies_to_a_lock_from_the_queue(redis_url, old, name, timeout):
    client = limited(old)

    def wait():
        with client.lock(name, timeout=timeout):
            return client.ttl(name)

    with ThreadPoolExecutor(1) as pool, client.lock(name):
        waiter = pool.submit(wait)
        until(lambda: who(redis_url, name).get("waiters"))
    assert waiter.result() == about(TTL)


@both_modules
@in_event_loop
async def test_renewal_keeps_the_expiry_that_the_caller_sets(redis_url, old, name, module):
    def expiry_after_renewal():
        run(lock.local.hold.renew(SharedConnection, TTL * 1000))
        return old.ttl(name)

    async with converted(module.Redis.from_url(redis_url)) as client:
        lock = limited(client).lock(name, timeout=TIMEOUT, thread_local=False)
        async with holding(lock):
            assert await result(lock.extend(2 * TTL)) is True
            assert await asyncio.to_thread(expiry_after_renewal) == about(3 * TTL)
            assert await result(lock.reacquire()) is True
            assert await asyncio.to_thread(expiry_after_renewal) == about(TIMEOUT)
            assert await result(lock.extend(2 * TTL, replace_ttl=True)) is True
            assert await asyncio.to_thread(expiry_after_renewal) == about(2 * TTL)
        async with holding(client.lock(name)) as lock:
            with pytest.raises(LockError, match="no timeout"):
                await result(lock.extend(TTL))


@both_modules
@pytest.mark.parametrize(
    ("timeout", "calls", "expiry"),
    [
        (TIMEOUT, [], TIMEOUT),
        (None, [], YEAR),
        (TIMEOUT, [("extend", TTL)], TIMEOUT + TTL),
        (TIMEOUT, [("extend", TTL / 2, True)], TTL / 2),
        (TIMEOUT, [("extend", TTL / 2, True), ("reacquire",)], TIMEOUT),
    ],
    ids=["throttle", "no timeout", "extended", "shortened", "reacquired"],
)
@in_event_loop
async def test_dropped_lock_expires_as_without_ttl(
    redis_url, old, name, module, timeout, calls, expiry
):
    async with converted(module.Redis.from_url(redis_url)) as client:
        lock = limited(client, renew=True).lock(name, timeout=timeout)
        await result(lock.acquire())
        for method, *args in calls:
            await result(getattr(lock, method)(*args))
        agent, token = lock.local.hold._agent, lock.local.token
        del lock
        gc.collect()  # a NOSCRIPT error of redis.asyncio can leave a cycle that refers to the lock
        stop_agent(agent)
    assert old.get(name) == token and old.ttl(name) == about(expiry)


def test_extensions_by_the_callers_own_script_do_not_add_up(old, name):
    lock = limited(old, renew=True).lock(name, timeout=TIMEOUT)
    lock.lua_extend = old.register_script("return redis.call('PEXPIRE', KEYS[1], ARGV[2])")
    lock.acquire()
    for _ in range(3):  # Celery's RedBeat replaces the expiry in this way on every tick
        lock.extend(TIMEOUT)
    agent = lock.local.hold._agent
    del lock
    stop_agent(agent)
    assert old.ttl(name) == about(TIMEOUT)


@pytest.mark.parametrize("timeout", [None, TIMEOUT])
def test_interrupted_release_does_not_lengthen_the_lease(old, name, monkeypatch, timeout):
    def terminate(*args):
        raise SystemExit  # as a handler of SIGTERM does

    lock = limited(old).lock(name, timeout=timeout)
    with pytest.raises(SystemExit), lock:
        hold = lock.local.hold
        monkeypatch.setattr(hold, "release", terminate)
    hold.abandon()  # as its finalizer does
    stop_agent(hold._agent)
    assert old.ttl(name) == about(TTL)


@pytest.mark.parametrize("ending", ["sys.exit()", "del lock; os._exit(0)"])
def test_lock_that_outlasts_its_process_has_its_whole_timeout(start, redis_url, old, name, ending):
    program = f"""
        import redis
        from redlatch.redis_py import adopt
        client = adopt(redis.Redis.from_url({redis_url!r}), renew=True, ttl={TTL})
        lock = client.lock({name!r}, timeout={TIMEOUT})
        assert lock.acquire() and lock.fence
        {ending}
    """
    child = start(program, stderr=subprocess.PIPE)
    assert child.stderr.read() == ""  # it ends when the agent has exited
    child.finish()
    assert old.ttl(name) == about(TIMEOUT)


def test_finalizer_can_check_and_release_a_lock_at_exit(start, redis_url, old, name):
    program = f"""
        import redis
        from redlatch.redis_py import adopt

        class Worker:
            def __init__(self):
                self.lock = client.lock({name!r}, timeout={TIMEOUT})
                assert self.lock.acquire() and self.lock.fence

            def __del__(self):
                if self.lock.owned():
                    self.lock.release()

        # With RESP3, redis-py imports a module when it reconnects, which fails during an exit.
        client = adopt(redis.Redis.from_url({redis_url!r}, protocol=2), renew=False)
        worker = Worker()
    """
    child = start(program, stderr=subprocess.PIPE)
    assert child.stderr.read() == ""
    child.finish()
    assert not old.exists(name)


def test_ttl_may_be_a_timedelta_and_a_later_adopt_removes_it(old, name):
    with adopt(old, renew=True, ttl=timedelta(seconds=TTL)).lock(name):
        assert old.ttl(name) == about(TTL)
    with adopt(old, renew=True).lock(name):
        assert old.ttl(name) == -1


@pytest.mark.parametrize(
    ("error", "values"),
    [(TypeError, ["30", True, [30]]), (ValueError, [0, -1, 0.001, 2 * YEAR, math.inf, math.nan])],
)
def test_invalid_ttl_is_rejected(old, name, error, values):
    for ttl in values:
        with pytest.raises(error, match="ttl must be"):
            adopt(old, renew="with", ttl=ttl)
    assert type(old.lock(name)) is redis.lock.Lock


def expiry_warnings(caplog):
    return [message for message in caplog.messages if "expired before its release" in message]


async def acquire_briefly(client, name, then=lambda lock: None):
    """Return a lock with a short timeout. On a slow machine, an attempt can fall back or expire."""
    while True:
        lock = client.lock(name, timeout=SHORT_TIMEOUT)
        await result(lock.acquire())
        if lock.fence:
            with suppress(LockNotOwnedError):
                await result(then(lock))
                return lock


async def release_lost(lock):
    with pytest.raises(LockNotOwnedError):
        await result(lock.release())


@both_modules
@in_event_loop
async def test_release_of_an_expired_lock_warns_once(redis_url, old, name, module, caplog):
    async with converted(module.Redis.from_url(redis_url)) as client:
        for _ in range(2):
            lock = await acquire_briefly(client, name)
            until(lambda: not old.exists(name))
            await release_lost(lock)
    [warning] = expiry_warnings(caplog)
    assert name in warning and "`with` block" in warning and "renew=True" in warning


@both_modules
@in_event_loop
async def test_lock_that_did_not_need_renewal_causes_no_warning(
    redis_url, old, name, module, caplog
):
    def extend_with_token(lock):
        successor = old.lock(name, timeout=LONG)
        successor.local.token = lock.local.token
        successor.reacquire()

    async def pass_timeout():
        await acquire_briefly(client, f"{name}:throttle")
        until(lambda: not old.exists(f"{name}:throttle"))

    async with converted(module.Redis.from_url(redis_url)) as client:
        extended = await acquire_briefly(client, name, lambda lock: lock.extend(LONG))
        await pass_timeout()
        await result(extended.release())

        extended_by_another = await acquire_briefly(client, name, extend_with_token)
        await pass_timeout()
        await result(extended_by_another.release())

        deleted = await acquire_briefly(client, name, lambda lock: lock.extend(LONG))
        await pass_timeout()
        old.delete(name)
        await release_lost(deleted)

        expired = await acquire_briefly(adopt(client, renew=False), name)
        until(lambda: not old.exists(name))
        await release_lost(expired)
    assert not expiry_warnings(caplog)
