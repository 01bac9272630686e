"""Runs every line of the table of patterns in docs/migrating.md as printed."""

import re
from contextlib import closing, suppress

import pytest
import redis

import pages
import redlatch
from golang import REPOSITORY
from restartable import HOST, RestartableRedis, free_port
from support import assert_released, is_held, until
from topologies import Sentinel

PAGE = (REPOSITORY / "docs/migrating.md").read_text(encoding="utf-8")
[TABLE] = re.findall(r"(?s)\n\| you know .*?\n\n", PAGE)
LINES = dict(re.findall(r"^\| (.+?) \| `(.+?)` \|", TABLE, re.MULTILINE))
TESTED = set()


def rows(*patterns):
    TESTED.update(patterns)
    return pytest.mark.parametrize("line", [LINES[each] for each in patterns], ids=patterns)


def run(source, **variables):
    variables.update(redlatch=redlatch, is_held=is_held)
    variables.setdefault("locks", redlatch)  # as in a program with no deployed lock
    exec(source, variables)
    return variables


@pytest.fixture(autouse=True)
def store(environment, monkeypatch, name, redis_url):
    monkeypatch.setenv("REDLATCH_URL", redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", name)


@pytest.fixture
def connect(store, monkeypatch, request):
    """A function that runs a line that creates a client, and returns the client."""
    monkeypatch.delenv("REDLATCH_NAMESPACE")

    def run_line(line):
        locks = run(line)["locks"]
        request.addfinalizer(locks.close)
        return locks

    return run_line


def test_every_row_has_a_test():
    assert set(LINES) == TESTED
    assert len(LINES) == TABLE.count("\n| ") - 1


@rows("`SET NX PX`", "`SETNX`", "the watchdog")
def test_block_holds_the_lock(line):
    name = line.split('"')[1]
    assert run(f"{line} inside = is_held(name)", name=name)["inside"]
    assert_released(name)


@rows("`SETNX`")
def test_held_lock_is_refused(line):
    with closing(redlatch.Client()) as other:
        other.acquire("job:report").detach(ttl=3600)
    with pytest.raises(redlatch.LockHeld):
        run(f"{line} pass")


@rows("the release script")
def test_release(line):
    assert run(line)["held"].fence > 0
    assert_released("job:report")


@rows("a reentrant lock")
def test_inner_block_leaves_the_lock_held(line):
    assert run(f"{line}\n  {line} pass\n  after = is_held('job:report')")["after"]


@rows("a dedup key, or a lock with no release")
def test_only_the_first_delivery_is_handled(line):
    assert run(f"for i in range(3):\n  {line} handled.append(i)", handled=[])["handled"] == [0]


@rows("a nightly job")
def test_job_is_not_repeated(line):
    report = run(f"{line}\ndef report(): return 'sent'")["report"]
    assert report() == "sent"
    with suppress(redlatch.AlreadyDone):  # a new window can begin during the test
        report()
        report()
        pytest.fail("the job ran three times")


@rows("a cache stampede")
def test_value_is_loaded_once(line, redis_url):
    loads = []
    with redis.Redis.from_url(redis_url) as cache:
        source = f"{line}\ndef product(id): loads.append(id); return id"
        product = run(source, cache=cache, loads=loads)["product"]
        assert (product(7), product(7), loads) == (7, 7, [7])


@rows("flash-sale stock")
def test_stock_is_not_oversold(line, private_redis_url):
    script = pages.example("docs/fencing.md", "DEDUCT").split('"""')[1]
    with redis.Redis.from_url(private_redis_url) as r:
        redlatch.configure(r)
        r.set("stock", 2)
    with redlatch.lock("sale") as held:
        left = [run(line, held=held, DEDUCT=script, order=each)["left"] for each in "aabc"]
    assert left == [1, 1, 0, -1]


@pytest.mark.proof
@rows("Redlock")
def test_redlock_survives_a_stopped_server(line, connect, request, tmp_path):
    def can_lock():
        with suppress(redlatch.Unavailable), locks.lock("job:report"):
            return True
        return False

    servers = [RestartableRedis(tmp_path) for _ in range(3)]
    for each in servers:
        request.addfinalizer(each.stop)
    locks = connect(line.replace("h1,h2,h3", ",".join(f"{HOST}:{each.port}" for each in servers)))
    until(can_lock)
    servers.pop().stop()
    until(can_lock)
    with locks.lock("job:export"):
        assert all(each.call("EXISTS", "job:export") for each in servers)


@pytest.mark.proof
@rows("Sentinel")
def test_lock_survives_a_sentinel_failover(line, connect, request, tmp_path):
    topology = Sentinel(tmp_path)
    request.addfinalizer(topology.stop)
    locks = connect(line.replace("s1,s2,s3", topology.address))
    held = locks.acquire("job:report")
    topology.fail_over(planned=False)
    held.check()
    assert topology.master.call("EXISTS", "job:report")
    assert locks.who("job:report").holders[0].fence == held.fence


@pytest.mark.proof
@rows("Cluster")
def test_cluster_keeps_the_key(line, connect, request, tmp_path):
    node = RestartableRedis(tmp_path, "cluster-enabled yes", f"cluster-port {free_port()}")
    request.addfinalizer(node.stop)
    node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    until(lambda: "cluster_state:ok" in node.call("CLUSTER", "INFO"))
    with connect(line.replace("h1,h2,h3", f"{HOST}:{node.port}")).lock("job:report"):
        assert node.call("EXISTS", "job:report")


@rows("Redis is down")
def test_outage_is_caught(line):
    redlatch.configure("redis+unix:///nonexistent/redis.sock")
    source = f"try:\n  with redlatch.lock('a', wait=0): ran = True\n{line} ran = False"
    assert run(source)["ran"] is False


@rows("monitoring hold times")
def test_hold_time_is_reported(line, capsys, connect, name, redis_url):
    with connect(line.replace("redis://redis-1", redis_url)).lock(name):
        pass
    assert f"kind='released', name='{name}', seconds=" in capsys.readouterr().out
