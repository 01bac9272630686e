"""A converted lock is not owned on a master that has been replaced."""

import pytest

from restartable import RestartableRedis
from support import LONG, until


@pytest.fixture
def servers(tmp_path):
    """A master and its replica."""
    master = RestartableRedis(tmp_path, "repl-diskless-sync-delay 0")
    replica = RestartableRedis(tmp_path, f"replicaof 127.0.0.1 {master.port}")
    until(lambda: master.call("INFO", "replication").get("slave0", {}).get("state") == "online")
    yield master, replica
    master.stop()
    replica.stop()


def test_lock_is_not_owned_if_only_the_clients_master_has_it(servers, name, monkeypatch):
    import redis

    from redlatch.redis_py import adopt

    master, _replica = servers
    with adopt(redis.Redis.from_url(master.url), renew=False) as client:
        lock = client.lock(name, timeout=LONG)
        assert lock.acquire() and lock.owned()
        # The agent's master lacks the lock, but the client's still reports its token.
        master.call("DEL", name)
        monkeypatch.setattr(client, "get", lambda _: lock.local.token)
        assert not lock.owned()
