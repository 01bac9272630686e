"""Uses all that the Python package gained in d766c6e8. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import asyncio
import sys

import redis
import redis.asyncio

import redlatch
from redlatch.redis_py import adopt

HOUR = 3600
DAY = 24 * HOUR
URL = sys.argv[1]


def version():
    major, minor, *_ = redlatch.__version__.split(".")
    assert (int(major), int(minor)) >= (0, 8)


def limited_leases():
    client = adopt(redis.Redis.from_url(URL), renew="with", ttl=HOUR)
    for timeout in (None, DAY):
        with client.lock("orders/42", timeout=timeout) as lock:
            assert lock.fence > 0 and 0 < client.ttl("orders/42") <= HOUR

    # A lock that is not renewed keeps its timeout.
    assert client.lock("throttle", timeout=DAY).acquire()
    assert client.ttl("throttle") > HOUR


async def limited_async_leases():
    async with redis.asyncio.Redis.from_url(URL) as client:
        lock = adopt(client, renew=True, ttl=HOUR).lock("tasks/42", timeout=DAY)
        assert await lock.acquire()
        assert 0 < await client.ttl("tasks/42") <= HOUR
        await lock.release()


if __name__ == "__main__":
    version()
    limited_leases()
    asyncio.run(limited_async_leases())
    print("finished")
