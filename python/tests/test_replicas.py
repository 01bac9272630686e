"""The options of a Redis client, and the wait for a replica."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from support import until


@pytest.fixture
def master(private_redis_url):
    """A client of a server whose only replica has stopped acknowledging writes."""
    import redis

    with redis.Redis.from_url(private_redis_url) as server:
        server.config_set("repl-diskless-sync-delay", 0)
        server.config_set("repl-timeout", 3600)
        replica = server.connection_pool.make_connection()
        replica.send_command("REPLCONF", "listening-port", 7001)
        replica.read_response()  # the server rejects PSYNC while a response is pending
        replica.send_command("PSYNC", "?", -1)
        until(lambda: server.info("replication").get("slave0", {}).get("state") == "online")
        replica.send_command("REPLCONF", "ACK", 1)
        until(lambda: server.info("replication")["slave0"]["offset"])
        yield server
        replica.disconnect()


def test_client_waits_for_a_replica_unless_it_opts_out(master, name):
    refusal = pytest.raises(redlatch.Unavailable, match=r":7001 .* replicas=0")
    with redlatch.Client(master) as client:
        with refusal:
            client.acquire(f"{name}/refused", wait=0)
        client.configure(master, replicas=0)
        with client.lock(name, wait=0):
            assert master.exists(f"lock:{name}")


def test_converted_lock_waits_for_a_replica_unless_it_opts_out(master, name):
    from redlatch.redis_py import adopt

    with adopt(master, renew="with", replicas=0).lock(name, timeout=60):
        assert master.exists(name)
    assert "cmdstat_wait" not in master.info("commandstats")

    import redis

    with pytest.raises(redis.RedisError, match="replicas=0"):
        adopt(master, renew="with").lock(name, timeout=60).acquire(blocking=False)


def test_cache_fill_needs_no_replica(master, name):
    with redlatch.Client(master) as client:
        loads = []

        @client.cached(name, keep=60, cache=master)
        def load():
            loads.append(1)
            return 7

        assert (load(), load(), loads) == (7, 7, [1])
    assert "cmdstat_wait" not in master.info("commandstats")


@pytest.mark.proof
def test_duplicate_of_an_unconfirmed_mark_is_not_refused(master, name):
    def deliver(client):
        with pytest.raises(redlatch.Unavailable):
            client.mark(name, every=3600)

    with (
        redlatch.Client(master) as first,
        redlatch.Client(master) as second,
        ThreadPoolExecutor(3) as pool,
    ):
        deliveries = [pool.submit(deliver, first)]
        until(lambda: master.keys(f"lock:{name}*"))
        deliveries += [pool.submit(deliver, client) for client in (first, second)]
        for delivery in deliveries:
            delivery.result()


def test_denied_confirmation_does_not_end_the_conversion(private_redis_url, name):
    import redis

    from redlatch.redis_py import adopt

    with adopt(redis.Redis.from_url(private_redis_url), renew="with") as client:
        with client.lock(name, timeout=60) as lock:
            client.execute_command("ACL SETUSER default -evalsha -eval")
            with pytest.raises(redis.ConnectionError):  # the server may have a replica
                lock.owned()
            client.execute_command("ACL SETUSER default +@all")
        with client.lock(name, timeout=60) as lock:
            assert lock.fence


def test_confirmation_finds_a_permitted_prefix(private_redis_url):
    """A key with a hash tag is permitted under the empty prefix, but other keys are not."""
    import redis

    from redlatch.redis_py import adopt

    with adopt(redis.Redis.from_url(private_redis_url), renew=False, replicas=0) as producer:
        producer.execute_command("ACL SETUSER default resetkeys ~app:*")
        sent = producer.lock("app:sent", timeout=60)
        assert sent.acquire()
    with adopt(redis.Redis.from_url(private_redis_url), renew=False) as worker:
        assert worker.lock("app:{tag}:own", timeout=60).acquire()
        received = worker.lock(sent.name, timeout=60)
        received.local.token = sent.local.token
        assert received.owned()


def test_denials_of_a_received_token_change_no_other_lock(private_redis_url):
    import redis

    from redlatch.redis_py import _lock, adopt

    with adopt(redis.Redis.from_url(private_redis_url), renew=False, replicas=0) as producer:
        sent = producer.lock("report:" + "a-" * _lock._MAX_PREFIXES, timeout=60)
        assert sent.acquire()
        producer.execute_command("ACL SETUSER default resetkeys ~app:*", f"~{sent.name}")
    with adopt(redis.Redis.from_url(private_redis_url), renew=False) as worker:
        assert worker.lock("app:{tag}:own", timeout=60).acquire()
        received = worker.lock(sent.name, timeout=60)
        received.local.token = sent.local.token
        assert received.owned()

        later = worker.lock("app:later", timeout=60)
        assert later.acquire() and later.fence


def test_confirmation_is_repeated_if_the_agent_fails(private_redis_url, name, monkeypatch):
    import redis

    from redlatch.redis_py import _hold, adopt

    call, agents = _hold._call, []

    async def kill_first_agent(transport, agent, request):
        agents.append(agent)
        if len(agents) == 1:
            agent.process._child.kill()
            until(agent.process.exited)
        return await call(transport, agent, request)

    with adopt(redis.Redis.from_url(private_redis_url), renew=False) as client:
        lock = client.lock(name, timeout=60)
        assert lock.acquire()
        monkeypatch.setattr(_hold, "_call", kill_first_agent)
        assert lock.owned()
    first, second = agents
    assert second is not first


@pytest.mark.proof
@pytest.mark.parametrize(
    ("call", "keys"), [("owned", "*"), ("reacquire", "*"), ("extend", "*"), ("owned", "app:*")]
)
def test_converted_lock_needs_only_a_required_replica(master, name, call, keys):
    import redis

    from redlatch.redis_py import adopt

    master.execute_command("ACL SETUSER default resetkeys", f"~{keys}")
    arguments = [60] if call == "extend" else []
    lock = adopt(master, renew=False, replicas=0).lock(f"app:{name}", timeout=60)
    assert lock.acquire() and getattr(lock, call)(*arguments)

    default = adopt(master, renew=False).lock(lock.name, timeout=60)
    default.local.token = lock.local.token
    assert getattr(default, call)(*arguments)

    strict = adopt(master, renew=False, replicas=1).lock(lock.name, timeout=60)
    strict.local.token = lock.local.token
    with pytest.raises(redis.ConnectionError, match="only 0 of 1 required replicas"):
        getattr(strict, call)(*arguments)


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"replicas": -1}, ValueError, "replicas must be"),
        ({"replicas": True}, ValueError, "replicas must be"),
        ({"replicas": "0&db=1"}, ValueError, "replicas must be"),
        ({"eviction": True}, ValueError, "eviction must be"),
        ({"restore": "no"}, TypeError, "restore must be"),
        ({"replicas": 0, "restore": False}, ValueError, "replicas=0&restore=false in the URL"),
    ],
)
def test_invalid_options(options, error, message):
    with pytest.raises(error, match=message):
        redlatch.Client("redis://localhost", **options)
