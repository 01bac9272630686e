"""Holds every kind of converted lock beside its twin: redis-py's own lock with the same options."""

import itertools
import math
from collections import namedtuple
from contextlib import AsyncExitStack, asynccontextmanager, suppress

import redis
import redis.asyncio
import redis.asyncio.lock
import redis.lock

from adopted import converted, result
from redlatch.redis_py import adopt
from topologies import TAG

_MODULES = {"threads": redis, "asyncio": redis.asyncio}

# Each test adds its own values of timeout and ttl.
_OPTIONS = {
    "history": ("queued", "fresh", "extended", "reacquired"),
    "renew": ("with", True, False),
    "entry": ("with", "acquire"),
    "api": tuple(_MODULES),
    "thread_local": (True, False),
}

# The ways in which a lock can differ from its twin.
LOST = "lost"  # it is gone while its twin is held
SHORTENED = "shortened"  # it will expire before its twin, although adopt's ttl does not apply
STUCK = "stuck"  # it outlasts its twin without renewal, or it outlasts its release
DISOWNED = "disowned"  # owned or release fails, but succeeds for its twin


class Kind(namedtuple("Kind", ["timeout", "ttl", *_OPTIONS])):
    @property
    def is_renewed(self):
        return self.renew is True or self.renew == self.entry

    @property
    def is_capped(self):
        """Whether the lease comes from adopt's ttl."""
        return self.is_renewed and (self.ttl or math.inf) < (self.timeout or math.inf)


def every_kind(timeouts, ttl):
    """Return the kinds in the order of the timeouts."""
    kinds = map(Kind._make, itertools.product(timeouts, (None, ttl), *_OPTIONS.values()))
    needs_timeout = "extended", "reacquired"
    return [kind for kind in kinds if kind.timeout or kind.history not in needs_timeout]


@asynccontextmanager
async def twins_on(topology):
    async with AsyncExitStack() as stack:
        clients = {
            api: await stack.enter_async_context(converted(topology.connect(module)))
            for api, module in _MODULES.items()
        }
        yield Twins(topology, clients)


class Twins:
    def __init__(self, topology, clients):
        self.topology = topology
        self.client = clients["threads"]
        self.differences = {}  # by kind
        self._clients = clients
        self._pairs = {}

    async def acquire(self, kinds):
        for number, kind in enumerate(kinds):
            client = adopt(self._clients[kind.api], renew=kind.renew, ttl=kind.ttl)
            # The twin is acquired first and read last, so it never rightly outlasts the lock.
            twin = await _acquire(client, f"{TAG}twin{number}", kind, _MODULES[kind.api].lock.Lock)
            lock = await _acquire(client, f"{TAG}lock{number}", kind, None)
            assert lock.fence and not hasattr(twin, "fence"), kind
            self._pairs[kind] = lock, twin
        for kind, left, twin_left in self._seconds_left():
            assert left and twin_left, f"{kind} ended before the fault"

    def agents(self):
        """Return the processes of the agents that granted the locks."""
        return {lock.local.hold._agent.process for lock, _ in self._pairs.values()}

    def converts_new_lock(self):
        with self.client.lock(f"{TAG}new") as lock:
            return lock.fence is not None

    def compare_expiries(self, tolerance):
        """Record the differences that exceed the tolerance, which is in seconds."""
        for kind, left, twin_left in self._seconds_left():
            assert twin_left or kind.timeout, "the fault ended a twin that has no timeout"
            if left == 0 and twin_left > tolerance:
                self.differences[kind] = LOST
            elif left < twin_left - tolerance and not kind.is_capped:
                self.differences.setdefault(kind, SHORTENED)
            elif left > twin_left + tolerance and not kind.is_renewed:
                self.differences.setdefault(kind, STUCK)

    async def compare_releases(self):
        for client in self._clients.values():
            with suppress(redis.RedisError):  # it replaces a connection that the fault has closed
                await result(client.delete(f"{TAG}absent"))
        for kind, (lock, twin) in self._pairs.items():
            released, twin_released = await _release(lock), await _release(twin)
            assert twin_released or kind.timeout, "a twin that has no timeout was not released"
            if twin_released and not released:
                self.differences.setdefault(kind, DISOWNED)
        for kind, left, _ in self._seconds_left():
            if left:
                self.differences[kind] = STUCK

    def _seconds_left(self):
        """Return each kind with the time left of its lock and of its twin. 0 means gone."""
        with self.topology.master.connect() as admin:
            pipeline = admin.pipeline()
            for lock in itertools.chain(*self._pairs.values()):
                pipeline.pttl(lock.name)
            seconds = [{-1: math.inf, -2: 0}.get(ms, ms / 1000) for ms in pipeline.execute()]
        return zip(self._pairs, seconds[::2], seconds[1::2], strict=True)


async def _acquire(client, name, kind, lock_class):
    lock = client.lock(name, kind.timeout, lock_class=lock_class, thread_local=kind.thread_local)
    if kind.history == "queued" and lock_class is None:  # only a converted lock has a queue
        await result(client.set(name, "an earlier holder", px=10))
    enter = lock.__enter__ if kind.api == "threads" else lock.__aenter__
    assert await result(enter() if kind.entry == "with" else lock.acquire())
    if kind.history == "extended":
        await result(lock.extend(kind.timeout / 10))
    elif kind.history == "reacquired":
        await result(lock.reacquire())
    return lock


async def _release(lock):
    """Report whether the lock was owned and released."""
    try:
        was_owned = await result(lock.owned())
        await result(lock.release())
    except redis.RedisError:
        return False
    return was_owned
