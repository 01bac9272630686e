"""Uses all that the Python package gained in 843ecfa4. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import sys
import tempfile

import redis
import redis.asyncio

import redlatch
import redlatch.testing

HOUR = 3600
URL = sys.argv[1]
server = redis.Redis.from_url(URL)


def redis_clients():
    redlatch.configure(server)
    with redlatch.lock("orders/42", ttl=HOUR):
        assert server.exists("lock:orders/42")

    client = redlatch.Client(redis.asyncio.Redis.from_url(URL), namespace="shop")
    with client.lock("orders/42", ttl=HOUR):
        assert server.exists("lock:shop/orders/42")
    client.close()


def overridden_store():
    with tempfile.TemporaryDirectory() as directory, redlatch.testing.override(f"file:{directory}"):
        redlatch.configure(server)
        with redlatch.lock("orders/43", ttl=HOUR):
            assert redlatch.who("orders/43").state == "held"
            assert not server.exists("lock:orders/43")

    with redlatch.lock("orders/43", ttl=HOUR):
        assert server.exists("lock:orders/43")


if __name__ == "__main__":
    redis_clients()
    overridden_store()
    print("finished")
