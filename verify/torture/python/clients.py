"""Gives every way to lock one interface of coroutines. Those of a blocking client never suspend."""

import inspect
import itertools
import math
import threading
import weakref
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import redis
import redis.asyncio
import redis.asyncio.retry
import redis.retry
from redis.backoff import NoBackoff
from redis.exceptions import LockError, LockNotOwnedError, RedisClusterException

import redlatch
from redlatch.redis_py import adopt

Config = dict[str, Any]

REDIS_ERRORS = redis.RedisError, RedisClusterException
NO_EXPIRY = -1  # a result of PTTL
TIMEOUT_EXCESS = 1.0  # by how much a contended lock's timeout exceeds adopt's ttl


class Busy(Exception):
    """Another holder had the lock until the end of the wait."""


class Outage(Exception):
    """The client reported that the server is unavailable."""


class Lost(Exception):
    """The client reported that the lock is no longer held."""


class Misread(Lost):
    """The client reported a loss, but the master still has the lock."""


class Native:
    """Locks with redlatch.lock, with the settings of the Go workers."""

    def __init__(self, config: Config) -> None:
        at, service = config["Place"]["At"], config["Python"]["Service"]
        urls = {
            "redis": f"redis://{at}?prefix=",
            "sentinel": f"redis+sentinel://{at}/{service}?prefix=&replicas=all",
            "cluster": f"redis+cluster://{at}?prefix=&replicas=1",
        }
        store = config["Place"]["URL"] or urls[config["Place"]["Topology"]]
        if config["Python"]["API"] == "configure(client)":
            store = RedisPy(config).client
        redlatch.configure(store, gaps=True, owner=config["Process"])
        self._asyncio = config["Python"]["Asyncio"]

    @asynccontextmanager
    async def hold(self, key: str, ttl: float, wait: float) -> AsyncIterator[redlatch.Held]:
        try:
            async with _entered(redlatch.lock(key, ttl=ttl, wait=wait), self._asyncio) as held:
                yield held
        except redlatch.LockHeld as error:
            raise Busy(error) from None
        except redlatch.LockLost as error:
            raise Lost(_describe(error)) from None
        except redlatch.Unavailable as error:
            raise Outage(_describe(error)) from None

    def fence(self, held: redlatch.Held) -> int | None:
        return held.fence

    async def confirm(self, held: redlatch.Held) -> float:
        """Return for how long the lock is known to be held, or raise an error."""
        await _result(held.check_async() if self._asyncio else held.check())
        return held.remaining


class RedisPy:
    """Locks with redis-py, converted or not."""

    def __init__(self, config: Config) -> None:
        python, place = config["Python"], config["Place"]
        self._asyncio, self._service = python["Asyncio"], python["Service"]
        self._converted = python["API"] == "converted"
        self._may_be_partitioned = bool(place["URL"])
        self._module: Any = redis.asyncio if self._asyncio else redis
        self._sentinel: Any = None

        # With a timeout or a retry, redis-py itself can send a release twice and report a loss.
        self._options = {"socket_timeout": None, "retry": self._module.retry.Retry(NoBackoff(), 0)}
        pairs = (address.split(":") for address in place["At"].split(","))
        addresses = [(host, int(port)) for host, port in pairs]
        self.client = self._connect(place["Topology"], addresses)
        self._renew: Any = True if python["Renew"] == "true" else "with"
        self._probe_tag = python["ProbeTag"]
        self._uses_ttl = itertools.cycle([False, python["AlternatesTTL"]])
        self._adopting = threading.Lock()
        self._without_expiry: weakref.WeakSet[Any] = weakref.WeakSet()

    def _connect(self, topology: str, addresses: list[tuple[str, int]]) -> Any:
        if topology == "sentinel":
            self._sentinel = self._module.Sentinel(addresses, **self._options)
            return self._sentinel.master_for(self._service)
        if topology == "cluster":
            nodes = [self._module.cluster.ClusterNode(*address) for address in addresses]
            with _redis_errors():
                return self._module.RedisCluster(startup_nodes=nodes, **self._options)
        return self._client_of(addresses[0])

    def _client_of(self, address: tuple[str, int]) -> Any:
        host, port = address
        return self._module.Redis(host=host, port=port, **self._options)

    @asynccontextmanager
    async def hold(self, key: str, ttl: float, wait: float) -> AsyncIterator[Any]:
        lock = self._new_lock(key, ttl, wait)
        with _redis_errors():
            async with _entered(lock, self._asyncio):
                yield lock

    def _new_lock(self, key: str, lease: float, wait: float) -> Any:
        """Return a lock whose lease comes from its timeout or from adopt's ttl, in turn.

        A converted lock with an infinite lease has neither.
        """
        if not self._converted:
            return self.client.lock(key, timeout=lease, blocking_timeout=wait)
        with self._adopting:  # the threads share the client
            if lease == math.inf:
                adopt(self.client, renew=self._renew)
                lock = self.client.lock(key, blocking_timeout=wait)
                self._without_expiry.add(lock)
                return lock
            if not next(self._uses_ttl):
                adopt(self.client, renew=self._renew)
                return self.client.lock(key, timeout=lease, blocking_timeout=wait)
            # A fallback keeps its timeout, so a contended lock needs one in case its holder dies.
            timeout = None if self._probe_tag in key else lease + TIMEOUT_EXCESS
            adopt(self.client, renew=self._renew, ttl=lease)
            return self.client.lock(key, timeout=timeout, blocking_timeout=wait)

    def fence(self, lock: Any) -> int | None:
        return lock.fence if self._converted else None

    async def confirm(self, lock: Any) -> float:
        """Return for how long the lock is known to be held, or raise an error."""
        master = await self._master()
        # The expiry is this holder's if the lock is still owned afterwards.
        remaining_ms = await _result(self.client.pttl(lock.name))
        if await _result(lock.owned()):
            if lock in self._without_expiry:
                return math.inf
            if remaining_ms == NO_EXPIRY and self.fence(lock) is not None:
                raise AssertionError("a converted lock has no expiry, although adopt has a ttl")
            return max(remaining_ms, 0) / 1000
        # While the master changes, the client cannot know which server to ask.
        if master and await self._has_token(master, lock) and await self._is_current(master):
            raise Misread("owned() is False, but the master has the lock's token")
        raise Lost("owned() is False")

    async def _master(self) -> tuple[str, int] | None:
        """Return the address to which Sentinel sends a converted client, or None for any other."""
        if not (self._sentinel and self._converted):
            return None
        if self._may_be_partitioned:  # the query would hang, and hide what owned() reports
            return None
        return await _result(self._sentinel.discover_master(self._service))

    async def _has_token(self, address: tuple[str, int], lock: Any) -> bool:
        async with _entered(self._client_of(address), self._asyncio) as server:
            return await _result(server.get(lock.name)) == lock.local.token

    async def _is_current(self, master: tuple[str, int]) -> bool:
        """Report whether no Sentinel has replaced the master.

        discover_master cannot tell. It reads SENTINEL MASTERS, which names the former master until
        the failover ends. GET-MASTER-ADDR-BY-NAME changes at the promotion.

            the agent locks on the new master
            discover_master names the former master, where owned() is False
            the former master becomes a replica, and receives the token
        """
        for sentinel in list(self._sentinel.sentinels):  # discover_master reorders them
            query = sentinel.execute_command("SENTINEL GET-MASTER-ADDR-BY-NAME", self._service)
            _, port = await _result(query)
            if port != master[1]:
                return False
        return True


@contextmanager
def _redis_errors() -> Iterator[None]:
    try:
        yield
    except LockNotOwnedError as error:
        raise Lost(_describe(error)) from None
    except LockError as error:
        raise Busy(error) from None
    except REDIS_ERRORS as error:
        raise Outage(_describe(error)) from None


@asynccontextmanager
async def _entered(manager: Any, asynchronous: bool) -> AsyncIterator[Any]:
    if asynchronous:
        async with manager as value:
            yield value
    else:
        with manager as value:
            yield value


async def _result(call: Any) -> Any:
    return await call if inspect.isawaitable(call) else call


def _describe(error: Exception) -> str:
    return f"{type(error).__name__}: {error}"
