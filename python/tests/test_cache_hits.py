"""The requests that a hit makes to the application's cache."""

import asyncio
import functools
import inspect
import uuid
from unittest import mock

import django
import pytest
import redis.asyncio
import valkey.asyncio
from django.conf import settings
from django.core.cache.backends import locmem
from django.core.cache.backends.redis import RedisCache
from django.utils.connection import ConnectionProxy
from django.utils.functional import empty
from django_redis.cache import RedisCache as DjangoRedisCache
from django_redis.client import DefaultClient

import golang
import redlatch
from restartable import HOST, RestartableRedis, free_port
from support import LONG, DictCache, until


@pytest.fixture(autouse=True)
def django_settings():
    """Configure Django, which django-redis requires, and undo that afterwards."""
    previous, settings._wrapped = settings._wrapped, empty
    settings.configure()
    yield
    settings._wrapped = previous


@pytest.fixture
def server(url):
    with redis.Redis.from_url(url, socket_timeout=None) as client:
        client.flushall()
        yield client


@pytest.fixture(scope="module")
def url():
    """The URL of a server whose statistics count only this module's requests."""
    with golang.start_store("redis") as url:
        yield url


@pytest.fixture
def node(tmp_path):
    """A Cluster of one node. It rejects a command whose keys are in several slots."""
    settings = "cluster-enabled yes", f"cluster-port {free_port()}", f"cluster-announce-ip {HOST}"
    server = RestartableRedis(tmp_path, *settings)
    server.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    until(lambda: redis.Redis.from_url(server.url).cluster("INFO")["cluster_state"] == "ok")
    yield server
    server.stop()


class Prefixed(redis.Redis):
    """It inherits an mget that reads other keys than get."""

    def get(self, key):
        return super().get(f"tenant:{key}")

    def set(self, key, value, seconds):
        return super().set(f"tenant:{key}", value, seconds)


class PrefixedClient(DefaultClient):
    """A client for django-redis, whose get_many reads other keys than get."""

    def get(self, key, **options):
        return super().get(f"tenant:{key}", **options)

    def set(self, key, *rest, **options):
        return super().set(f"tenant:{key}", *rest, **options)


class Forwarding:
    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        return getattr(self.inner, name)


class ForwardingWithPrefix(Forwarding):
    def get(self, key):
        return self.inner.get(f"tenant:{key}")

    def set(self, key, value, seconds):
        return self.inner.set(f"tenant:{key}", value, seconds)


class ForwardingWithOwnMget(Forwarding):
    def mget(self, *keys):
        return [self.inner.get(key) for key in keys]


def patched(url):
    client = redis.Redis.from_url(url)
    get, set_ = client.get, client.set
    client.get = functools.wraps(get)(lambda key: get(f"tenant:{key}"))
    client.set = lambda key, *rest: set_(f"tenant:{key}", *rest)
    return client


def django_redis(url, **options):
    return DjangoRedisCache(url, {"OPTIONS": options})


def requests_per_hit(cache, server, asynchronous=False, stale=None):
    """Check hits and forget, and return the requests of a hit, also those that are rejected."""

    async def load_async():
        return next(versions)

    async def value():
        if asynchronous:
            return await redlatch.fill_async("x", load_async, keep=LONG, cache=cache, stale=stale)
        return redlatch.fill("x", lambda: next(versions), keep=LONG, cache=cache, stale=stale)

    def requests():
        statistics = server.info("commandstats")
        commands = (statistics.get(f"cmdstat_{command}", {}) for command in ("get", "mget"))
        return sum(each.get("calls", 0) + each.get("rejected_calls", 0) for each in commands)

    async def main():
        assert [await value(), await value()] == [1, 1]
        before = requests()
        assert await value() == 1
        made = requests() - before
        if asynchronous:
            await redlatch.forget_async("x", cache=cache)
        else:
            redlatch.forget("x", cache=cache)
        assert [await value(), await value()] == [2, 2]
        if inspect.iscoroutinefunction(getattr(cache, "aclose", None)) and hasattr(cache, "mget"):
            await cache.aclose()
        return made

    versions = iter(range(1, 10))
    return asyncio.run(main())


CACHES = {
    "redis-py": (redis.Redis.from_url, 1),
    "decode_responses": (lambda url: redis.Redis.from_url(url, decode_responses=True), 1),
    "valkey-py": (valkey.Valkey.from_url, 1),
    "django": (lambda url: RedisCache(url, {"KEY_PREFIX": "site"}), 1),
    "django's proxy": (lambda url: ConnectionProxy({"x": RedisCache(url, {})}, "x"), 1),
    "django-redis": (django_redis, 1),
    "ignored exceptions": (lambda url: django_redis(url, IGNORE_EXCEPTIONS=True), 2),
    "custom client": (lambda url: django_redis(url, CLIENT_CLASS=f"{__name__}.PrefixedClient"), 2),
    "subclass": (Prefixed.from_url, 2),
    "patched": (patched, 2),
    "wrapper of redis-py": (lambda url: ForwardingWithPrefix(redis.Redis.from_url(url)), 2),
    "wrapper of django": (lambda url: ForwardingWithPrefix(RedisCache(url, {})), 2),
    "wrapper with mget": (lambda url: ForwardingWithOwnMget(redis.Redis.from_url(url)), 2),
    "mock": (lambda url: mock.Mock(wraps=redis.Redis.from_url(url)), 2),
    "only get and set": (lambda url: DictCache(), 0),
    "django in memory": (lambda url: locmem.LocMemCache(uuid.uuid4().hex, {}), 0),
}


@pytest.mark.parametrize("kind", CACHES)
def test_requests_of_a_hit(kind, url, server):
    create, expected = CACHES[kind]
    assert requests_per_hit(create(url), server) == expected


@pytest.mark.parametrize("kind", CACHES)
def test_requests_of_a_hit_with_stale(kind, url, server):
    create, without_stale = CACHES[kind]
    expected = 3 if without_stale == 2 else without_stale
    assert requests_per_hit(create(url), server, stale=LONG) == expected


@pytest.mark.parametrize("method", ["set", "execute_command"])
def test_miss_uses_a_patched_method_instead_of_a_pipeline(method, url, server):
    cache = redis.Redis.from_url(url)
    with mock.patch.object(cache, method, wraps=getattr(cache, method)) as patch:
        redlatch.fill("x", str, keep=LONG, cache=cache, stale=LONG)
    written = {arg for call in patch.call_args_list for arg in call.args if isinstance(arg, str)}
    assert {key.decode() for key in server.scan_iter()} <= written


def test_rejected_write_does_not_quote_the_value(url, server):
    def load():
        server.execute_command("ACL", "SETUSER", "reader", "-set")
        return "token"

    server.execute_command("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@all")
    cache = redis.Redis.from_url(url, username="reader", password="secret")
    with pytest.raises(redis.ResponseError) as failure:
        redlatch.fill("x", load, keep=LONG, cache=cache, stale=LONG)
    assert "token" not in str(failure.value)


def test_repeated_pipeline_does_not_defeat_forget(url, server, monkeypatch):
    def execute_twice(pipeline, **options):
        commands = list(pipeline.command_stack)
        execute(pipeline, **options)
        pipeline.command_stack = commands
        return execute(pipeline, **options)

    execute = redis.client.Pipeline.execute
    monkeypatch.setattr(redis.client.Pipeline, "execute", execute_twice)
    assert requests_per_hit(redis.Redis.from_url(url), server) == 1


@pytest.mark.parametrize("kind", ["redis-py", "valkey-py", "django", "django-redis"])
@pytest.mark.parametrize("wraps", [False, True], ids=["function", "functools.wraps"])
def test_hit_uses_a_get_that_is_patched_in_the_class(kind, wraps, url, server, monkeypatch):
    def get(self, key):
        return values.get(key)

    def set_(self, key, value, seconds):
        values[key] = value

    values = {}
    create, _ = CACHES[kind]
    cache = create(url)
    monkeypatch.setattr(type(cache), "get", functools.wraps(type(cache).get)(get) if wraps else get)
    monkeypatch.setattr(type(cache), "set", set_)
    assert requests_per_hit(cache, server) == 0


@pytest.mark.parametrize("library", [redis.asyncio, valkey.asyncio])
def test_asynchronous_hit_makes_one_request(library, url, server):
    assert requests_per_hit(library.from_url(url), server, asynchronous=True, stale=LONG) == 1


@pytest.mark.parametrize("kind", ["redis-py", "django", "django-redis", "ignored exceptions"])
def test_hit_on_a_server_that_rejects_keys_of_several_slots(kind, node):
    create, _ = CACHES[kind]
    server = redis.Redis.from_url(node.url)
    assert requests_per_hit(create(node.url), server, stale=LONG) == 3
    server.flushall()
    assert requests_per_hit(create(node.url), server) == 2


def test_asynchronous_hit_with_django(url, server):
    expected = 1 if django.VERSION >= (6, 1) else 2  # before, aget_many reads each key separately
    assert requests_per_hit(RedisCache(url, {}), server, asynchronous=True) == expected


def test_asynchronous_hit_with_django_uses_a_patched_get(url, server):
    cache = RedisCache(url, {})
    with mock.patch.object(cache, "get", wraps=cache.get):
        assert requests_per_hit(cache, server, asynchronous=True) == 2


def test_asynchronous_hit_with_django_on_a_server_that_rejects_keys_of_several_slots(node):
    server = redis.Redis.from_url(node.url)
    assert requests_per_hit(RedisCache(node.url, {}), server, asynchronous=True) == 2


def test_hit_with_a_cluster_client(node):
    server = redis.Redis.from_url(node.url)
    assert requests_per_hit(redis.RedisCluster(HOST, node.port), server) == 2


def test_hit_without_permission_for_mget(url, server):
    server.execute_command("ACL", "SETUSER", "cache", "on", ">secret", "~*", "+get", "+set")
    cache = redis.Redis.from_url(url, username="cache", password="secret", protocol=2)
    assert requests_per_hit(cache, server) == 2


@pytest.mark.parametrize("error", [redis.ConnectionError, redis.TimeoutError, BrokenPipeError])
def test_outage_of_the_cache_costs_one_request(error, url, server):
    cache = redis.Redis.from_url(url)
    with mock.patch.object(cache, "execute_command", side_effect=error) as execute:
        with pytest.raises(error):
            redlatch.fill("x", str, keep=LONG, cache=cache)
        execute.assert_called_once()
    assert requests_per_hit(cache, server) == 1
