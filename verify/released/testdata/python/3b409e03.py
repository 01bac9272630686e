"""Uses all that the Python package gained in 3b409e03. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import asyncio
import sys
import tempfile
from datetime import timedelta
from unittest import mock

import redis

import redlatch
import redlatch.testing

HOUR = 3600
DAY = 24 * HOUR
URL = sys.argv[1]
server = redis.Redis.from_url(URL)


def lifetimes():
    def fill(name, value, lifetime, cache=None):
        return redlatch.fill(
            name, lambda: value, keep=DAY, keep_for=lambda _: lifetime, cache=cache
        )

    for cache in (None, server):
        prefix = "store" if cache is None else "cache"
        assert fill(f"{prefix}/kept", "old", HOUR, cache) == "old"
        assert fill(f"{prefix}/kept", "new", HOUR, cache) == "old"
        assert fill(f"{prefix}/dropped", "old", 0, cache) == "old"
        assert fill(f"{prefix}/dropped", "new", timedelta(hours=1), cache) == "new"
        assert fill(f"{prefix}/dropped", "newer", HOUR, cache) == "new"


def decorated_lifetimes():
    loads = []

    @redlatch.cached("tokens/{seconds}", keep=DAY, keep_for=int)
    def token(seconds):
        loads.append(seconds)
        return str(seconds)

    for seconds in (HOUR, HOUR, 0, 0):
        assert token(seconds) == str(seconds)
    assert loads == [HOUR, 0, 0]


async def asynchronous_lifetimes():
    for value in ("old", "new"):

        async def load(value=value):
            return value

        assert await redlatch.fill_async("async", load, keep=DAY, keep_for=lambda _: 0) == value


def outages():
    with tempfile.TemporaryDirectory() as directory:
        client = redlatch.Client(f"redis+unix://{directory}/no.sock")
        try:
            client.acquire("orders/42", wait=0)
        except redlatch.Unavailable as error:
            assert error.outage is True
        else:
            raise AssertionError("acquired a lock without a server")
        client.close()


def mocked_clients():
    fake = mock.Mock(spec=redis.Redis)
    with redlatch.testing.override("mem:"):
        redlatch.configure(fake)
        with redlatch.lock("orders/43", ttl=HOUR):
            assert redlatch.who("orders/43").state == "held"

        client = redlatch.Client(fake)
        with client.lock("orders/44", ttl=HOUR):
            assert client.who("orders/44").state == "held"
        client.close()


if __name__ == "__main__":
    redlatch.configure(URL)
    lifetimes()
    decorated_lifetimes()
    asyncio.run(asynchronous_lifetimes())
    outages()
    mocked_clients()
    print("finished")
