"""Locks through each kind of TLS client of a library, and prints the outcomes as JSON lines.

    python tls_clients.py LIBRARY TOPOLOGY ADDRESSES

ADDRESSES is a JSON object of hosts and ports. SSL_CERT_FILE names the servers' certificate, which
stands for a publicly trusted one. This is a program, so that PYTHONPATH can select the libraries.
"""

import asyncio
import importlib
import inspect
import itertools
import json
import logging.handlers
import os
import sys
import uuid
from urllib.parse import urlencode

import redlatch
from redlatch.redis_py import adopt

SERVICE = "main"


def url(host, port, tls):
    escaped = host.replace("L", "%4C")  # keeps the case of secured.NAME
    return f"rediss://{escaped}:{port}?{urlencode(tls)}"


def constructor(module, host, port, tls):
    return module.Redis(host=host, port=port, ssl=True, **tls)


def from_url(module, host, port, tls):
    return module.from_url(url(host, port, {}), **tls)


def from_url_with_query(module, host, port, tls):
    return module.from_url(url(host, port, tls))


def pool(module, host, port, tls):
    kind = module.SSLConnection
    connections = module.ConnectionPool(connection_class=kind, host=host, port=port, **tls)
    return module.Redis(connection_pool=connections)


def pool_from_url(module, host, port, tls):
    return module.Redis.from_pool(module.ConnectionPool.from_url(url(host, port, tls)))


def blocking_pool(module, host, port, tls):
    connections = module.BlockingConnectionPool.from_url(url(host, port, tls))
    return module.Redis(connection_pool=connections)


def sentinels(module, host, port, tls, **master):
    return module.Sentinel([(host, port)], sentinel_kwargs={"ssl": True, **tls}, **master)


def master_for(module, host, port, tls):
    return sentinels(module, host, port, tls).master_for(SERVICE, ssl=True, **tls)


def sentinel_constructor(module, host, port, tls):
    return sentinels(module, host, port, tls, ssl=True, **tls).master_for(SERVICE)


def sentinel_pool(module, host, port, tls):
    manager = sentinels(module, host, port, tls)
    connections = module.SentinelConnectionPool(SERVICE, manager, ssl=True, **tls)
    return module.Redis(connection_pool=connections)


def cluster_class(module):
    return getattr(module, "ValkeyCluster", None) or module.RedisCluster


def cluster_constructor(module, host, port, tls):
    return cluster_class(module)(host=host, port=port, ssl=True, **tls)


def startup_nodes(module, host, port, tls):
    nodes = [module.cluster.ClusterNode(host, port)]
    return cluster_class(module)(startup_nodes=nodes, ssl=True, **tls)


def cluster_from_url(module, host, port, tls):
    return cluster_class(module).from_url(url(host, port, tls))


BUILDERS = {
    "host": [constructor, from_url, from_url_with_query, pool, pool_from_url, blocking_pool],
    "sentinel": [master_for, sentinel_constructor, sentinel_pool],
    "cluster": [cluster_constructor, startup_nodes, cluster_from_url],
}


def settings():
    """Return the TLS options of a client by their labels."""
    return {
        "default": {},
        "unchecked": {"ssl_check_hostname": False},
        "checked": {"ssl_check_hostname": True},
        "authority": {"ssl_ca_certs": os.environ["SSL_CERT_FILE"]},
    }


async def result(value):
    return await value if inspect.isawaitable(value) else value


def without_retries(client):
    """Make a client report a rejected certificate at once. Some libraries retry for seconds."""
    connections = getattr(client, "connection_pool", None)
    manager = getattr(connections, "sentinel_manager", None)
    for each in getattr(manager, "sentinels", ()):
        without_retries(each)
    if connections:
        connections.connection_kwargs.pop("retry", None)
    return client


async def close(client):
    if connections := getattr(client, "connection_pool", None):
        await result(connections.disconnect())
    else:
        await result(getattr(client, "aclose", client.close)())


async def lock_natively(client):
    try:
        with redlatch.Client(client) as locks, locks.lock(uuid.uuid4().hex, wait=0):
            return "locks"
    except redlatch.Unavailable as error:
        return "rejects the certificate" if "x509" in str(error) else str(error)


async def lock_converted(client):
    lock = adopt(client, renew=True).lock(uuid.uuid4().hex, timeout=600)
    await result(lock.acquire())
    fence = lock.fence
    await result(lock.release())
    return "locks" if fence else "falls back"


async def observe(library, build, *arguments):
    """Return the outcome and the warnings of each kind of lock, or None if the client fails."""
    errors = library.exceptions
    cluster_error = getattr(errors, "ValkeyClusterException", None) or errors.RedisClusterException
    try:
        client = without_retries(build(*arguments))
        await result(client.get("key"))
    except errors.ConnectionError, cluster_error:
        return None
    kinds = {"native": lock_natively}
    if library.__name__ == "redis":  # adopt rejects valkey-py
        kinds["converted"] = lock_converted
    outcomes = {}
    for kind, lock in kinds.items():
        redlatch._log._logged.clear()
        log = logging.handlers.BufferingHandler(capacity=1000)
        logging.getLogger("redlatch").handlers = [log]
        outcome = await lock(client)
        outcomes[kind] = outcome, [record.getMessage() for record in log.buffer]
    await close(client)
    return outcomes


async def main(package, topology, addresses):
    library = importlib.import_module(package)
    modules = library, importlib.import_module(f"{package}.asyncio")
    for module, build, (setting, tls) in itertools.product(
        modules, BUILDERS[topology], settings().items()
    ):
        row = {
            "version": library.__version__,
            "module": module.__name__,
            "builder": build.__name__,
            "setting": setting,
            "addresses": {
                label: await observe(library, build, module, host, port, tls)
                for label, (host, port) in json.loads(addresses).items()
            },
        }
        print(json.dumps(row), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
