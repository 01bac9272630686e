"""Clients whose address does not tell everything: wrappers, fakes and old Cluster clients."""

import asyncio
import functools
from unittest import mock

import fakeredis
import pytest
import redis.asyncio
import valkey.asyncio
from django.utils.functional import SimpleLazyObject
from werkzeug.local import LocalProxy

import redlatch
from redlatch.redis_py import adopt
from redlatch.testing import override
from restartable import HOST, RestartableRedis, free_port
from support import DictCache, is_held


class Forwarding:
    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        return getattr(self.inner, name)


class PrefixInMethod(Forwarding):
    def get(self, key):
        return self.inner.get(f"staging:{key}")


def with_prefix(name, attribute):
    if name != "set":
        return attribute
    return functools.wraps(attribute)(lambda key, value: attribute(f"staging:{key}", value))


class PrefixInGetattr(Forwarding):
    def __getattr__(self, name):
        return with_prefix(name, getattr(self.inner, name))


class PrefixInGetattribute(redis.Redis):
    def __getattribute__(self, name):
        return with_prefix(name, super().__getattribute__(name))


class PrefixInLock(redis.Redis):
    def lock(self, name, **options):
        return super().lock(f"staging:{name}", **options)


class NeedsTenant(Forwarding):
    @property
    def get(self):
        raise LookupError("no tenant")


WRAPPERS = {
    "PrefixInMethod": lambda url: LocalProxy(lambda: PrefixInMethod(redis.from_url(url))),
    "PrefixInGetattr": lambda url: PrefixInGetattr(redis.from_url(url)),
    "PrefixInGetattribute": PrefixInGetattribute.from_url,
    "PrefixInLock": PrefixInLock.from_url,
    "NeedsTenant": lambda url: NeedsTenant(redis.from_url(url)),
}


@pytest.mark.parametrize("kind", WRAPPERS)
def test_wrapper_without_a_namespace_is_rejected(kind, redis_url):
    with redlatch.Client(WRAPPERS[kind](redis_url)) as client:
        cached = client.cached("job", keep=60, cache=DictCache())(lambda: "value")
        for call in lambda: client.acquire("job"), cached, lambda: client.who("job"):
            with pytest.raises(ValueError, match=f"{kind}.*pass the prefix as namespace"):
                call()


def test_wrapper_is_rejected_if_it_would_keep_a_running_agent(redis_url, name):
    redlatch.configure(redis.from_url(redis_url))
    with redlatch.lock(name), pytest.raises(ValueError, match="PrefixInLock"):
        redlatch.configure(PrefixInLock.from_url(redis_url))


def test_wrapper_with_a_namespace_is_accepted(redis_url, monkeypatch, name):
    redlatch.configure(PrefixInLock.from_url(redis_url))
    redlatch.configure(namespace="staging")
    monkeypatch.setenv("REDLATCH_NAMESPACE", "staging")
    with redlatch.lock(name), redlatch.Client(PrefixInLock.from_url(redis_url)) as client:
        assert client.who(name).holders


def test_plain_clients_and_proxies_are_accepted(redis_url):
    class WithHelper(redis.Redis):
        def get_text(self, key):
            return self.get(key).decode()

    adopted_class = adopt(type("Adopted", (redis.Redis,), {}), renew="with")
    walrus = type(
        "Database", (redis.Redis,), {"__module__": "walrus.database", "lock": lambda _: None}
    )
    factories = redis, redis.asyncio, valkey, valkey.asyncio, WithHelper, adopted_class, walrus
    clients = [factory.from_url(redis_url) for factory in factories]
    clients.append(adopt(redis.from_url(redis_url), renew="with"))
    for client in clients:
        load = mock.Mock(spec=[], return_value=client)
        for proxy in client, Forwarding(client), LocalProxy(load), SimpleLazyObject(load):
            redlatch.configure(proxy)
            assert redlatch.who("job").name == "job"


@pytest.fixture
def node(tmp_path):
    """A Cluster of one node."""
    settings = "cluster-enabled yes", f"cluster-port {free_port()}", f"cluster-announce-ip {HOST}"
    server = RestartableRedis(tmp_path, *settings)
    server.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    yield server
    server.stop()


@pytest.mark.parametrize("library", [redis, valkey])
def test_cluster_client_warns_only_if_it_has_lost_its_name(library, node, caplog):
    def warns(client):
        caplog.clear()
        redlatch._log._logged.clear()
        redlatch.Client(client)
        assert "replaced" not in caplog.text  # this client was given an IP address
        return "redis+cluster://" in caplog.text

    async def check_asynchronous_client():
        client = library.asyncio.RedisCluster(HOST, node.port)
        assert not warns(client)
        async with client:
            assert warns(client) == loses_names

    loses_names = library is valkey or int(redis.__version__.partition(".")[0]) < 7
    asyncio.run(check_asynchronous_client())
    assert warns(library.RedisCluster(HOST, node.port)) == loses_names
    assert not warns(library.RedisCluster(HOST, node.port, dynamic_startup_nodes=False))
    assert warns(library.RedisCluster.from_url(node.url)) == loses_names

    with_host_names = library.RedisCluster(HOST, node.port)
    for each in with_host_names.get_nodes():
        each.host = "localhost"  # the library resolves this name if a node announces it
    assert not warns(with_host_names)


FAKES = {
    "fakeredis": fakeredis.FakeRedis,
    "asyncio": fakeredis.FakeAsyncRedis,
    "pool": lambda: redis.Redis(connection_pool=fakeredis.FakeRedis().connection_pool),
    "wrapper": lambda: PrefixInMethod(fakeredis.FakeRedis()),
    "mock": mock.MagicMock,
    "asynchronous mock": mock.AsyncMock,
    "mock with spec": lambda: mock.Mock(spec=redis.Redis),
    "wrapped mock": lambda: Forwarding(mock.Mock()),
}


@pytest.mark.parametrize("kind", FAKES)
def test_fake_client_works_only_inside_override(kind, caplog):
    fake = FAKES[kind]()
    remedy = r"fake client .* redlatch\.testing\.override"
    for accept in redlatch.configure, redlatch.Client:
        with pytest.raises(ValueError, match=remedy):
            accept(fake)
    with override("mem:"):
        redlatch.configure(fake, namespace="shop")
        client = redlatch.Client(fake)
    for locks in redlatch, client:
        with pytest.raises(ValueError, match=remedy):
            locks.acquire("job")
        with pytest.raises(ValueError, match=remedy):
            locks.fill("page", str, keep=60, on_unavailable="load")
    with override("mem:"), redlatch.lock("job"):  # as the application's next test does
        assert is_held("job")
    assert "key prefix" not in caplog.text


def test_override_still_refuses_a_real_client_that_production_would_refuse():
    with override("mem:"), pytest.raises(ValueError, match="Sentinel object"):
        redlatch.configure(redis.Sentinel([]))
