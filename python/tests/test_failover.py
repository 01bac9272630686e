"""The locks of a configured Redis client survive a failover, as those of a URL do."""

# ruff: noqa: F811

import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis.asyncio
import valkey.asyncio

import redlatch
import secured
from adopted import serve  # noqa: F401
from secured import HOST, SENTINEL_PASSWORD
from support import until

pytestmark = pytest.mark.proof

MODULES = redis, redis.asyncio, valkey, valkey.asyncio
TTL = 40  # seconds; two thirds of it remain for the failover
NAMES_PER_STORE = 8  # enough for each store to have a lock on each master of the Cluster


def assert_locks_survive(stores, master):
    """Kill the master while each store has holders and waiters. The first store is the URL."""
    with ThreadPoolExecutor(len(stores) * NAMES_PER_STORE) as pool, ExitStack() as stack:
        clients = [stack.enter_context(redlatch.Client(store)) for store in stores]
        unstarted = [stack.enter_context(redlatch.Client(store)) for store in stores]
        pairs = []
        for index, client in enumerate(clients):
            for number in range(NAMES_PER_STORE):
                name = f"store{index}/{number}"
                held = client.acquire(name, ttl=TTL)
                pairs.append((held, pool.submit(clients[index - 1].acquire, name, ttl=TTL)))
            assert master.keys(f"*store{index}/*")
        until(lambda: all(clients[0].who(held.name).waiters for held, _ in pairs))
        written = master.info("replication")["master_repl_offset"]
        until(lambda: master.info("replication").get("slave0", {}).get("offset", 0) >= written)

        os.kill(master.info("server")["process_id"], signal.SIGKILL)
        expiry = time.monotonic() + TTL  # only a renewal on the new master outlasts it
        until(lambda: time.monotonic() > expiry)

        for held, waiter in pairs:
            held.renew()
            for client in unstarted:
                assert [holder.fence for holder in client.who(held.name).holders] == [held.fence]
            assert not waiter.done()
            held.release()
        for held, waiter in pairs:
            assert waiter.result().fence > held.fence
            waiter.result().release()


def test_sentinel_with_tls(serve, tmp_path, monkeypatch):
    pem = secured.certificate(tmp_path / "server")
    port = serve(secured.server(pem))
    master = redis.Redis(HOST, port, **secured.options(pem))
    serve(secured.server(pem) + f"replicaof {HOST} {port}")
    until(lambda: master.info("replication").get("slave0", {}).get("state") == "online")
    configuration = secured.sentinel(pem, port, quorum=2, down_after_ms=3000)
    configuration += "sentinel failover-timeout main 5000"  # repeats a split vote within the lease
    ports = [serve(configuration, "--sentinel") for _ in range(3)]
    login = secured.options(pem, SENTINEL_PASSWORD)
    sentinels = [redis.Redis(HOST, each, **login) for each in ports]

    def knows_the_others(sentinel):
        service = sentinel.info("sentinel")["master0"]
        return (service["slaves"], service["sentinels"]) == (1, 3)

    until(lambda: all(map(knows_the_others, sentinels)))

    monkeypatch.setenv("WATCH", SENTINEL_PASSWORD)
    url = secured.url(pem, ports, "rediss+sentinel", "/main") + "&sentinel_password_env=WATCH"
    clients = [secured.master_for(module, pem, ports) for module in MODULES]
    with_separate_tls = secured.master_for(redis, pem, ports, ssl_cert_reqs="none")
    assert_locks_survive([url, *clients, with_separate_tls], master)


def test_cluster_of_six_nodes_with_tls(serve, tmp_path):
    pem = secured.certificate(tmp_path / "server")
    options = secured.options(pem)
    ports = [serve(secured.cluster_node(pem) + "cluster-node-timeout 3000") for _ in range(6)]
    nodes = [redis.Redis(HOST, port, **options) for port in ports]
    tls = "--tls", "--cacert", pem, "--cert", pem, "--key", pem
    create = "--cluster", "create", *(f"{HOST}:{port}" for port in ports)
    flags = "--cluster-replicas", "1", "--cluster-yes", "--pass", secured.PASSWORD
    subprocess.run(["redis-cli", *tls, *create, *flags], check=True)
    until(lambda: all(node.cluster("INFO")["cluster_state"] == "ok" for node in nodes))

    # A synchronous client has discovered all nodes, so it can name the master that will fail.
    clients = [module.RedisCluster(HOST, ports[0], **options) for module in (redis, valkey)]
    clients += [
        module.asyncio.RedisCluster(HOST, ports[1], **options) for module in (redis, valkey)
    ]
    assert_locks_survive([secured.url(pem, ports, "rediss+cluster"), *clients], nodes[0])
