"""A Redis server that evicts keys, as hosted caches do by default."""

import itertools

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


def fill(cache):
    """Write enough small entries for the server to evict some, and to spare locks."""
    script = (
        "for i = 1, 500 do redis.call('SET', ARGV[1] .. i, string.rep('x', 1000), 'EX', 3600) end"
    )
    batches = itertools.count()

    def has_evicted():
        cache.eval(script, 0, f"entry:{next(batches)}:")
        return cache.info("stats")["evicted_keys"]

    until(has_evicted)


def test_full_server_refuses_jobs_but_not_caches(cache, name):
    fill(cache)
    with redlatch.Client(cache) as client:
        refusal = pytest.raises(redlatch.Unavailable, match=r"is full.*eviction=accept")
        with refusal, client.once(name, every=3600, wait=0):
            pytest.fail("the job ran")
        with pytest.raises(redlatch.Unavailable, match="is full"):
            client.acquire(name, wait=0, hold_at_least=3600)
        with client.lock(name):  # LRU evicts the older entries first
            pass

    cache.config_set("maxmemory-policy", "allkeys-lfu")
    with redlatch.Client(cache) as client:
        with pytest.raises(redlatch.Unavailable, match="is full"):
            client.acquire(name, wait=0)

        @client.cached(name, cache=cache, keep=60)
        def load():
            with pytest.raises(redlatch.Unavailable, match="is full"):
                client.acquire(f"{name}/inner", wait=0)
            return "loaded"

        assert load() == "loaded"
        client.forget(name, cache=cache)


def test_option_accepts_a_full_server(cache, name):
    fill(cache)
    with redlatch.Client(cache, eviction="accept") as client, client.once(name, every=3600):
        assert cache.exists(f"lock:{name}")


def test_full_server_grants_a_converted_lock(cache, name):
    from redlatch.redis_py import adopt

    cache.config_set("maxmemory-policy", "volatile-ttl")
    fill(cache)
    with adopt(cache, renew="with").lock(name, timeout=7200):
        assert cache.get(name).count(b".") >= 3  # redis-py's own token has no dots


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
