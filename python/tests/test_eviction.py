"""A Redis server that evicts keys, as hosted caches do by default."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from stalls import retry_if_slow
from support import until


@pytest.fixture
def cache(private_redis_url):
    import redis

    with redis.Redis.from_url(private_redis_url) as server:
        server.config_set("maxmemory", "8mb")
        server.config_set("maxmemory-policy", "volatile-lru")
        yield server


def evict(cache, key):
    """Write cache entries until the key is evicted, and then delete them."""
    entries = []

    def evicted():
        for _ in range(100):
            entries.append(f"entry:{len(entries)}")
            cache.set(entries[-1], b"x" * 100_000, ex=3600)
        return cache.type(key) == b"none"  # TYPE does not count as a use of the key

    until(evicted)
    cache.delete(*entries)


def warnings_in(caplog):
    return [message for message in caplog.messages if "can evict locks" in message]


def test_short_program_warns_once(cache, private_redis_url, caplog, name):
    def lock_twice():
        with redlatch.Client(private_redis_url) as client:
            for _ in range(2):
                with client.lock(name):
                    pass
        return warnings_in(caplog)

    assert not lock_twice()
    evict(cache, "entry:0")
    retry_if_slow(0.5, lock_twice)  # the agent waits this long for its first check
    assert len(warnings_in(caplog)) == 1


def test_waiter_warns_of_a_new_risk(cache, private_redis_url, caplog, name):
    """While a thread waits, the agent responds only to probes."""
    cache.set(f"lock:{name}", "another holder")  # a key without an expiry is not evicted
    with redlatch.Client(private_redis_url) as client, ThreadPoolExecutor() as threads:
        client.who(name)  # starts the agent while the server has free memory
        evict(cache, "entry:0")
        waiter = threads.submit(client.acquire, name)
        try:
            until(lambda: warnings_in(caplog))
        finally:
            cache.delete(f"lock:{name}")
        waiter.result().release()
    assert len(warnings_in(caplog)) == 1


def test_loss_names_eviction(cache, private_redis_url, name):
    def names_eviction():
        with pytest.raises(redlatch.LockLost) as caught, client.lock(name, ttl=600, on_lost="warn"):
            cache.config_set("maxmemory", 1)  # evicts much faster than filling the server
            until(lambda: not cache.exists(f"lock:{name}"))
            cache.config_set("maxmemory", "8mb")
        return "probably evicted" in str(caught.value)

    with redlatch.Client(private_redis_url) as client:
        client.who(name)  # starts the agent
        retry_if_slow(0.1, names_eviction)  # a renewal searches for the cause for this long
