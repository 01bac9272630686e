"""An outage or a failover neither changes the kind of a converted lock nor reports a false loss."""

# ruff: noqa: F811

import asyncio
import os
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, suppress
from functools import partial

import pytest
import redis
import redis.asyncio
from redis.exceptions import LockNotOwnedError

import golang
from adopted import (  # noqa: F401
    MODULES,
    assert_converted,
    both_modules,
    converted,
    fallbacks,
    holding,
    in_event_loop,
    old,
    result,
    serve,
)
from redlatch import _protocol
from redlatch._system import _platform
from redlatch.redis_py import _fallback
from support import LONG, until

HOST = "127.0.0.1"
PAUSE_WRITES = "CLIENT", "PAUSE", LONG * 1000, "WRITE"


@pytest.fixture
def admin(serve):
    """The client of a private server."""
    with redis.Redis(HOST, serve("port {port}"), decode_responses=True) as client:
        yield client


def port_of(client):
    return client.connection_pool.connection_kwargs["port"]


@pytest.fixture
def closed_port():
    """A port that refuses connections, and that no other test can take."""
    with socket.socket() as reserved:
        reserved.bind((HOST, 0))
        yield reserved.getsockname()[1]


@pytest.fixture(scope="module")
def cluster_address():
    with golang.start_store("cluster") as url:
        host, port = url.removeprefix("redis+cluster://").split(",")[0].split(":")
        yield host, int(port)


def run_with_pause(admin, scenarios, may_end):
    """Run scenarios in separate threads, so that they wait for the agent's timeout only once.

    Each scenario gets a function to call. Writes are paused from the moment at which all have
    called it, until may_end returns true.
    """
    barrier = threading.Barrier(len(scenarios), lambda: admin.execute_command(*PAUSE_WRITES))
    with ThreadPoolExecutor(len(scenarios)) as pool:
        futures = [pool.submit(asyncio.run, scenario(barrier.wait)) for scenario in scenarios]
        try:
            until(lambda: may_end() or any(future.done() for future in futures))
        finally:
            admin.client_unpause()
            barrier.abort()
    for future in futures:
        future.result()


def kill_agent_of(lock):
    process = lock.local.hold._agent.process
    os.kill(process.pid, signal.SIGKILL)
    until(process.exited)


def test_paused_writes_do_not_change_the_kind_of_lock(admin, caplog):
    async def scenario(module, is_first_lock, pause):
        name = f"{module.__name__}:{is_first_lock}"
        options = {"socket_timeout": None, "client_name": "app"}
        async with converted(module.Redis(host=HOST, port=port_of(admin), **options)) as client:
            if not is_first_lock:
                await assert_converted(client, name)
            pause()
            await assert_converted(client, name)

    def every_client_waits():
        clients = [each for each in admin.client_list() if each["name"] == "app"]
        return sum("b" in each["flags"] for each in clients) == len(scenarios)

    scenarios = [partial(scenario, module, first) for module in MODULES for first in (True, False)]
    run_with_pause(admin, scenarios, every_client_waits)
    assert not fallbacks(caplog)


def test_slow_release_is_not_a_loss(admin):
    unconfirmed = set()

    async def scenario(module, pause):
        name, is_releasing = module.__name__, False

        class Client(module.Redis):
            def evalsha(self, *args):
                if is_releasing:  # let the agent's release arrive first
                    unconfirmed.add(name)
                    until(lambda: not admin.exists(name))
                return super().evalsha(*args)

        async with converted(Client(host=HOST, port=port_of(admin))) as client:
            async with holding(client.lock(name, timeout=LONG)) as lock:
                pause()
                is_releasing = True
            assert lock.local.token is None

    scenarios = [partial(scenario, module) for module in MODULES]
    run_with_pause(admin, scenarios, lambda: len(unconfirmed) == len(scenarios))


@both_modules
@in_event_loop
async def test_agent_that_dies_during_a_release_causes_no_loss(
    redis_url, old, name, module, monkeypatch
):
    feed = _protocol.Decoder.feed

    def lose_response(decoder, data):
        responses = feed(decoder, data)
        if old.exists(name):
            return responses
        os.kill(agent, signal.SIGKILL)
        return []

    async with converted(module.Redis.from_url(redis_url)) as client:
        async with holding(client.lock(name, timeout=LONG)) as lock:
            agent = lock.local.hold._agent.process.pid
            monkeypatch.setattr(_protocol.Decoder, "feed", lose_response)
        assert not old.exists(name)


@both_modules
@in_event_loop
async def test_loss_after_the_agent_has_died_is_reported(redis_url, old, name, module):
    async with converted(module.Redis.from_url(redis_url)) as client:
        with pytest.raises(LockNotOwnedError):
            async with holding(client.lock(name, timeout=LONG)) as lock:
                kill_agent_of(lock)
                old.delete(name)


@both_modules
@pytest.mark.parametrize("is_first_lock", [True, False])
@in_event_loop
async def test_outage_of_only_the_agents_script_raises_an_error(
    admin, name, module, is_first_lock, caplog
):
    class Client(module.Redis):
        """Its own commands succeed during the outage, as they do while a slot is migrating."""

        def execute_command(self, *args, **options):
            admin.config_set("min-replicas-to-write", 0)
            response = super().execute_command(*args, **options)
            if module is redis.asyncio:
                return self.resume_outage_after(response)
            admin.config_set("min-replicas-to-write", replicas)
            return response

        async def resume_outage_after(self, response):
            value = await response
            admin.config_set("min-replicas-to-write", replicas)
            return value

    replicas = 0
    async with converted(Client(host=HOST, port=port_of(admin))) as client:
        if not is_first_lock:
            await assert_converted(client, name)
        replicas = 1
        admin.config_set("min-replicas-to-write", replicas)
        with pytest.raises(redis.ConnectionError, match="NOREPLICAS"):
            await result(client.lock(name, timeout=LONG).acquire(blocking=False))
        replicas = 0
        admin.config_set("min-replicas-to-write", replicas)
        await assert_converted(client, name)
    assert not fallbacks(caplog)


@both_modules
@in_event_loop
async def test_server_that_only_the_client_can_reach_is_a_fallback(
    admin, closed_port, name, module, caplog
):
    async with converted(module.Redis(host=HOST, port=port_of(admin))) as client:
        await result(client.ping())
        client.connection_pool.connection_kwargs["port"] = closed_port  # for new connections
        async with holding(client.lock(name, timeout=LONG)) as lock:
            assert lock.fence is None and admin.exists(name)
    [warning] = fallbacks(caplog)
    assert "only the client can use" in warning


@both_modules
@in_event_loop
async def test_server_that_has_served_the_agent_is_never_a_fallback(admin, name, module, caplog):
    async with converted(module.Redis(host=HOST, port=port_of(admin))) as client:
        async with holding(client.lock(name, timeout=LONG)) as lock:
            kill_agent_of(lock)
        admin.config_set("port", 0)  # the open connections remain, and keep the port in use
        with pytest.raises(redis.ConnectionError):
            await result(client.lock(name, timeout=LONG).acquire())
    assert not fallbacks(caplog)


def test_suspension_doubles_up_to_a_minute(monkeypatch):
    clock, lengths = [1000], []
    monkeypatch.setattr(_platform, "now", lambda: clock[0])
    suspension = _fallback.Suspension()
    for failure in range(9):
        if failure == 8:
            suspension.reset()
        began = clock[0]
        suspension.begin()
        suspension.begin()  # a concurrent call
        while suspension.active():
            clock[0] += 1
        lengths.append(clock[0] - began)
    assert lengths == [1, 2, 4, 8, 16, 32, 60, 60, 1]


@both_modules
@in_event_loop
async def test_new_agent_uses_the_current_nodes_of_a_cluster(
    cluster_address, closed_port, name, module, monkeypatch, caplog
):
    async with converted(module.RedisCluster(*cluster_address)) as client:
        await result(client.get(name))
        with monkeypatch.context() as patch:
            former = redis.cluster.ClusterNode(HOST, closed_port)
            patch.setattr(client.nodes_manager, "startup_nodes", {former.name: former})
            client.lock(name)._binding()  # as if its first lock had preceded a move of every node
        await assert_converted(client, name)
    assert not fallbacks(caplog)


class Failover:
    """A master, a replica and a Sentinel that cannot demote the former master."""

    def __init__(self, serve):
        port = serve("port {port}\nrepl-diskless-sync-delay 0")
        self.former = redis.Redis(HOST, port)
        self.new = redis.Redis(HOST, serve(f"port {{port}}\nreplicaof {HOST} {port}"))
        until(lambda: self.new.info()["master_link_status"] == "up")
        self.former.execute_command("ACL SETUSER default -replicaof -slaveof")
        self.port = serve(
            f"port {{port}}\nsentinel monitor main {HOST} {port} 1\n"
            "sentinel down-after-milliseconds main 600000",
            "--sentinel",
        )

    def connect(self, module):
        return module.Sentinel([(HOST, self.port)], socket_timeout=None).master_for("main")

    def run(self):
        """Promote the replica, and wait until Sentinel reports it as the master."""
        sentinel = redis.Sentinel([(HOST, self.port)])

        def promote():  # Sentinel abandons a failover if its information about the replica is old
            with suppress(redis.ConnectionError):  # the promotion closes the replica's connections
                if self.new.info()["role"] == "master":
                    return True
            with suppress(redis.ResponseError):  # it is in progress, or the replica is unknown
                sentinel.sentinels[0].execute_command("SENTINEL", "FAILOVER", "main")
            return False

        until(promote)
        until(lambda: sentinel.discover_master("main")[1] == port_of(self.new))

    def moved(self, name):
        return self.new.exists(name) and not self.former.exists(name)

    def await_agent(self, client):
        """Wait until the agent of a converted client locks on the new master."""
        while not self.moved("scout"):
            self.former.delete("scout")
            self.new.delete("scout")
            client.lock("scout", timeout=LONG).acquire(blocking=False)


@in_event_loop
async def test_new_lock_is_owned_after_a_planned_sentinel_failover(serve, caplog):
    async def owned(lock):
        assert await result(lock.owned())

    async def locked(lock):
        assert await result(lock.locked())

    async def extend(lock):
        assert await result(lock.extend(LONG))
        assert failover.new.ttl(lock.name) > LONG

    async def reacquire(lock):
        assert await result(lock.reacquire())

    async def first_lock(lock):
        assert lock.fence

    async def release_without_the_agent(lock):
        kill_agent_of(lock)

    failover = Failover(serve)
    checks = owned, locked, extend, reacquire, first_lock, release_without_the_agent
    async with AsyncExitStack() as stack:

        async def connect(module):
            client = await stack.enter_async_context(converted(failover.connect(module)))
            await result(client.ping())
            return client

        clients = {(check, module): await connect(module) for check in checks for module in MODULES}
        scout, busy = await connect(redis), await connect(redis.asyncio)
        for (check, _), client in clients.items():
            if check is not first_lock:
                await assert_converted(client, "before")
        await assert_converted(scout, "before")
        await assert_converted(busy, "before")
        pop = asyncio.create_task(busy.blpop("jobs"))
        await asyncio.to_thread(until, lambda: failover.former.info()["blocked_clients"])

        failover.run()
        failover.await_agent(scout)

        # This client learns of the new master while a connection to the former one is in use.
        await busy.connection_pool.get_master_address()
        failover.former.rpush("jobs", "job")
        await pop
        await assert_converted(busy, "busy")

        for (check, module), client in clients.items():
            name = f"{check.__name__}:{module.__name__}"
            async with holding(client.lock(name, timeout=LONG)) as lock:
                assert failover.moved(name)
                await check(lock)
            assert not failover.new.exists(name)
    assert not fallbacks(caplog)


@in_event_loop
async def test_former_master_does_not_decide_who_holds_a_lock(serve):
    failover = Failover(serve)
    async with AsyncExitStack() as stack:

        async def acquire(module, call):
            client = await stack.enter_async_context(converted(failover.connect(module)))
            lock = client.lock(f"{call}:{module.__name__}", timeout=LONG)
            assert await result(lock.acquire()) and await result(lock.owned())
            until(lambda: failover.new.exists(lock.name))
            return lock

        calls = "extend", "reacquire", "owned"
        locks = []
        for module in MODULES:
            locks.append([await acquire(module, call) for call in calls])
        scout = await stack.enter_async_context(converted(failover.connect(redis)))
        failover.run()
        failover.await_agent(scout)

        for extended, reacquired, owned in locks:
            assert await result(extended.extend(LONG))
            assert failover.former.ttl(extended.name) > LONG  # the client is still connected to it
            assert failover.new.ttl(extended.name) > LONG

            failover.new.mset({reacquired.name: "successor", owned.name: "successor"})
            with pytest.raises(LockNotOwnedError):
                await result(reacquired.reacquire())
            assert not await result(owned.owned())


@both_modules
@in_event_loop
async def test_extension_does_not_wait_for_sentinel(serve, name, module, monkeypatch):
    """A lock could expire while its holder waits for a Sentinel that is down."""
    async with converted(Failover(serve).connect(module)) as client:
        lock = client.lock(name, timeout=LONG)
        assert await result(lock.acquire()) and lock.fence
        sentinel = client.connection_pool.sentinel_manager
        monkeypatch.setattr(sentinel, "discover_master", lambda _: pytest.fail("asked Sentinel"))
        assert await result(lock.extend(LONG))
        assert await result(lock.reacquire())


@both_modules
@in_event_loop
async def test_loss_is_reported_while_sentinel_names_the_same_master(serve, name, module):
    failover = Failover(serve)
    async with converted(failover.connect(module)) as client:
        lock = client.lock(name, timeout=LONG)
        assert await result(lock.acquire()) and lock.fence
        failover.former.delete(name)
        assert not await result(lock.owned())
        assert not await result(lock.locked())
        for call in lambda: lock.extend(LONG), lock.reacquire, lock.release:
            with pytest.raises(LockNotOwnedError):
                await result(call())
