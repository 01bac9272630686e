"""Runs the recipe for a local lock in docs/operations/outages.md."""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from unittest import mock

import pytest
import sqlalchemy

import golang
import pages
import redlatch
import redlatch.testing
from support import until

FALLBACK = "report is locked on this host only"


@pytest.fixture
def server(restartable_redis, monkeypatch):
    monkeypatch.setenv("REDLATCH_URL", f"{restartable_redis.url}?ttl=1h")
    yield restartable_redis
    restartable_redis.restart()  # otherwise the agent waits to withdraw its claims
    redlatch.close()


@pytest.fixture
def load_recipe(tmp_path):
    """A function that returns lock_or_local with its own local client, as in another process."""
    source = pages.example("docs/operations/outages.md", "lock_or_local")
    with ExitStack() as clients:

        def load():
            module = {}
            exec(source.replace("/var/lib/jobs", str(tmp_path)), module)
            clients.enter_context(module["local"])
            return module["lock_or_local"]

        yield load


def run(lock, work):
    with lock:
        work()


def assert_refused(lock, error):
    work = mock.Mock()
    with pytest.raises(error):
        run(lock, work)
    work.assert_not_called()


@pytest.mark.parametrize("wait", [0, pytest.param(30, marks=pytest.mark.proof)])
def test_stopped_store_leaves_the_local_lock(server, load_recipe, caplog, wait):
    server.stop()
    with load_recipe()("report", wait):
        assert_refused(load_recipe()("report", wait=0), redlatch.LockHeld)
    assert caplog.text.count(FALLBACK) == 1


@pytest.mark.proof
def test_frozen_store_leaves_the_local_lock(server, load_recipe, caplog):
    os.kill(server.call("INFO")["process_id"], signal.SIGSTOP)
    with load_recipe()("report"):
        assert_refused(load_recipe()("report", wait=0), redlatch.LockHeld)
    assert caplog.text.count(FALLBACK) == 1


def test_holder_from_before_the_outage_excludes_its_host(server, load_recipe):
    with load_recipe()("report"):
        assert redlatch.who("report").holders
        server.call("SAVE")
        server.stop()
        assert_refused(load_recipe()("report", wait=0), redlatch.LockHeld)
        server.restart()


def test_held_lock_is_not_an_outage(server, load_recipe):
    with redlatch.Client() as other, other.lock("report"):
        assert_refused(load_recipe()("report", wait=0), redlatch.LockHeld)


def test_waiter_does_not_fall_back_beside_a_known_holder(server, load_recipe):
    def wait():
        assert_refused(load_recipe()("report", wait=3), redlatch.LockHeld)

    with redlatch.Client() as other, other.lock("report"), ThreadPoolExecutor() as pool:
        waiter = pool.submit(wait)
        until(lambda: waiter.done() or other.who("report").waiters)
        server.call("SAVE")
        server.stop()
        try:
            waiter.result()
        finally:
            server.restart()


def test_replica_is_not_an_outage(server, load_recipe):
    server.call("REPLICAOF", "127.0.0.1", server.port)
    assert_refused(load_recipe()("report", wait=0), redlatch.Unavailable)


def test_slow_store_is_not_an_outage(server, load_recipe, caplog):
    lock_or_local = load_recipe()
    run(lock_or_local("report"), mock.Mock())  # starts the agents
    server.call("CLIENT", "PAUSE", 300)
    with suppress(redlatch.Unavailable), lock_or_local("report", wait=0.01):
        assert redlatch.who("report").holders  # the response came in time
    assert FALLBACK not in caplog.text


@pytest.mark.proof
def test_busy_store_is_not_an_outage(load_recipe, monkeypatch):
    with golang.start_store("mysql") as url:
        monkeypatch.setenv("REDLATCH_URL", url)
        lock_or_local = load_recipe()
        run(lock_or_local("report"), mock.Mock())  # creates the table
        address = sqlalchemy.make_url(url).set(drivername="mysql+pymysql", query={})
        with sqlalchemy.create_engine(address, poolclass=sqlalchemy.NullPool).connect() as backup:
            backup.exec_driver_sql("LOCK TABLES redlatch_locks READ")
            assert_refused(lock_or_local("report"), redlatch.Unavailable)
        redlatch.close()


def test_failed_agent_is_not_an_outage(server, load_recipe):
    lock_or_local = load_recipe()
    run(lock_or_local("report"), mock.Mock())  # starts the local agent, which keeps running
    redlatch.close()
    with mock.patch("subprocess.Popen", side_effect=BlockingIOError):
        assert_refused(lock_or_local("report"), redlatch.Unavailable)


@pytest.mark.parametrize("store_is_down", [False, True])
def test_work_that_meets_an_outage_runs_once(server, load_recipe, caplog, store_is_down):
    server.stop()
    with pytest.raises(redlatch.Unavailable) as outage:
        redlatch.acquire("inner", wait=0)
    assert outage.value.outage
    if not store_is_down:
        server.restart()
        redlatch.close()  # a new agent does not remember the failed connections

    work = mock.Mock(side_effect=outage.value)
    with pytest.raises(redlatch.Unavailable) as raised:
        run(load_recipe()("report", wait=0), work)
    assert raised.value is outage.value
    work.assert_called_once()
    assert (FALLBACK in caplog.text) == store_is_down


def test_both_locks_can_share_the_store_of_a_test(load_recipe):
    with redlatch.testing.override("mem:"), load_recipe()("report"):
        assert redlatch.who("report").holders
