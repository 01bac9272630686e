"""The applications' part of redlatch's interface, on redis-py's Lock and SET NX.

The clients have retries, health checks and timeouts, as redis-py's guide "Production usage"
advises. The retries last about as long as redlatch's. Each lock's timeout far exceeds its work.
"""

import contextlib
import functools
import inspect
import os
import urllib.parse

import redis
import redis.asyncio.retry
import redis.retry
from redis.backoff import ExponentialBackoff

REQUEST_TIMEOUT = 30
JOB_TIMEOUT = 600
DAY = 24 * 3600

LockLost = redis.exceptions.LockNotOwnedError
Unavailable = redis.RedisError


class LockHeld(Exception):
    pass


class AlreadyDone(Exception):
    pass


def connect(package):
    timeouts = {"socket_timeout": 5, "socket_connect_timeout": 5}
    retry = package.retry.Retry(ExponentialBackoff(cap=1, base=0.05), retries=14)
    retry.update_supported_errors([redis.ReadOnlyError])  # a failover has demoted the server
    options = {"retry": retry, "health_check_interval": 3, **timeouts}
    url = urllib.parse.urlsplit(os.environ["REDLATCH_URL"])
    if url.scheme == "redis":
        return package.Redis(host=url.hostname, port=url.port, **options)
    addresses = [address.split(":") for address in url.netloc.split(",")]
    sentinels = package.Sentinel([(host, int(port)) for host, port in addresses], **options)
    return sentinels.master_for(url.path.removeprefix("/"))


client = connect(redis)
async_client = connect(redis.asyncio)


def lock(template):
    def decorate(view):
        @functools.wraps(view)
        def locked(*args, **kwargs):
            with client.lock(template.format(**kwargs), timeout=REQUEST_TIMEOUT):
                return view(*args, **kwargs)

        @functools.wraps(view)
        async def locked_async(*args, **kwargs):
            async with async_client.lock(template.format(**kwargs), timeout=REQUEST_TIMEOUT):
                return await view(*args, **kwargs)

        return locked_async if inspect.iscoroutinefunction(view) else locked

    return decorate


def mark(name, every):
    return bool(client.set(name, "marked", nx=True, ex=every))


class once(contextlib.ContextDecorator):
    """Holds a lock while the work runs, and records its success in a second key."""

    def __init__(self, name, *, every=None, slot=None, keep=None, schedule=None, tz=None):
        self.name = f"{name}/{slot}" if slot else name
        self.record = self.name + ":done"
        self.keep = every or keep or DAY
        self.timeout = JOB_TIMEOUT if schedule else REQUEST_TIMEOUT

    def __enter__(self):
        self.lock = client.lock(self.name, timeout=self.timeout)
        if not self.lock.acquire(blocking=False):
            raise LockHeld
        if client.exists(self.record):
            self.lock.release()
            raise AlreadyDone

    def __exit__(self, error_type, error, traceback):
        if error is None:
            client.set(self.record, "done", nx=True, ex=self.keep)
        self.lock.release()

    async def __aenter__(self):
        self.lock = async_client.lock(self.name, timeout=self.timeout)
        if not await self.lock.acquire(blocking=False):
            raise LockHeld
        if await async_client.exists(self.record):
            await self.lock.release()
            raise AlreadyDone

    async def __aexit__(self, error_type, error, traceback):
        if error is None:
            await async_client.set(self.record, "done", nx=True, ex=self.keep)
        await self.lock.release()
