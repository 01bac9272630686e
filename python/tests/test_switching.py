"""Switches from the locks of module handwritten as docs/migrating.md describes, and rolls back."""

import gzip
import itertools
import os
import re
import shutil
import subprocess
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import redis

import pages
import redlatch
from golang import REPOSITORY
from handwritten import token_lock
from redlatch.redis_py import adopt
from restartable import HOST, RestartableRedis
from support import LONG, until

PAGE = "docs/migrating.md"
TEXT = (REPOSITORY / PAGE).read_text(encoding="utf-8")
PRINTED_URL = "redis://redis-1"
SETUP = pages.example(PAGE, "job:check")
[CLIENT] = re.findall(r"(?m)^locks = .*", SETUP)

# KEYS has the rows of the first table: an old key, a URL's parameter and a name.
KEYS = re.findall(r"(?m)^\| `(\S+)`[^|]* \| `(\?\S+)` \| `(\S+)` \|$", TEXT)
LINES = dict(re.findall(r"(?m)^\| (.+?) \| `(.+?)` \|", TEXT))

OLD_LOCK = "with token_lock(r, 'job:report'): worker.work()"
NEW_LOCK = LINES["`SET NX PX`"] + " worker.work()"
OLD_DEDUP = """
for event in worker.deliveries():
    if r.set(f"seen:{event}", 1, nx=True, ex=1800): worker.handle(event)
"""
NEW_DEDUP = f"""
for event in worker.deliveries():
    {LINES["a dedup key, or a lock with no release"]} worker.handle(event)
""".replace('"seen:123"', 'f"seen:{event}"')


class Fleet:
    """Runs versions of a worker as separate processes."""

    WORKERS_PER_VERSION = 2
    TURNS = 5

    def __init__(self, url, start):
        self.url = url
        self.witness_url = url + "/1"
        self._witness = redis.Redis.from_url(self.witness_url, socket_timeout=None)
        self._start = start
        self._names = map(str, itertools.count())
        self._running = {}

    def version(self, step, setup=""):
        """Return the source of a worker that runs setup, and then repeats step."""
        return "\n".join(
            [
                "import redis, subprocess; from handwritten import *",
                f"r = redis.from_url({self.url!r}, socket_timeout=None)",
                f"witness = redis.from_url({self.witness_url!r}, socket_timeout=None)",
                "worker = Worker(witness, os.environ['WORKER'])",
                setup.replace(PRINTED_URL, self.url),
                "def step():",
                textwrap.indent(step.replace(PRINTED_URL, self.url), "    "),
                "worker.repeat(step)",
            ]
        )

    def deploy(self, *versions):
        """Replace each version by the next. Every worker must be served at every stage."""
        for version in versions:
            previous = list(self._running)
            self.add(version)
            self._await_turns()
            self._stop(previous)
            self._await_turns()
        self._stop(list(self._running))

    def add(self, version):
        for name in itertools.islice(self._names, self.WORKERS_PER_VERSION):
            self._running[name] = self._start(version, env={**os.environ, "WORKER": name})

    def overlaps(self):
        """Return how often the work had a second holder, or was repeated."""
        return int(self._witness.get("overlaps") or 0)

    def close(self):
        self._witness.close()

    def _turns(self, name):
        assert self._running[name].poll() is None, "a worker has exited"
        return int(self._witness.hget("turns", name) or 0)

    def _await_turns(self):
        # The goals are set once every worker is running, so that all compete for these turns.
        until(lambda: all(map(self._turns, self._running)))
        goals = {name: self._turns(name) + self.TURNS for name in self._running}
        until(lambda: all(self._turns(name) >= goal for name, goal in goals.items()))

    def _stop(self, names):
        for name in names:
            self._witness.sadd("stopped", name)
            self._running.pop(name).finish()


@pytest.fixture
def fleet(private_redis_url, start):
    fleet = Fleet(private_redis_url, start)
    yield fleet
    fleet.close()


@pytest.fixture
def r(redis_url):
    with redis.Redis.from_url(redis_url, socket_timeout=None) as r:
        yield r


def create_client(url, parameter="?prefix="):
    source = CLIENT.replace(PRINTED_URL, url).replace("?prefix=", parameter)
    scope = {"redlatch": redlatch}
    exec(source, scope)
    return scope["locks"]


def run_check(url, r):
    scope = {"r": r}
    try:
        exec(SETUP.replace(PRINTED_URL, url), scope)
    finally:
        scope["locks"].close()


def test_check_detects_another_database_or_a_namespace(monkeypatch, r, redis_url):
    run_check(redis_url, r)
    with pytest.raises(AssertionError, match="another key or database"):
        run_check(redis_url + "/1", r)
    monkeypatch.setenv("REDLATCH_NAMESPACE", "shop")
    with pytest.raises(AssertionError, match="another key or database"):
        run_check(redis_url, r)


def test_each_form_of_key_is_kept(r, redis_url):
    assert len(KEYS) == 3
    for key, parameter, name in KEYS:
        with create_client(redis_url, parameter) as locks:
            with token_lock(r, key), pytest.raises(redlatch.LockHeld):
                locks.acquire(name, wait=0)
            with locks.lock(name, ttl=LONG):
                assert not r.set(key, "token", nx=True)


def test_other_locks_keep_their_keys(name, r, redis_url):
    redlatch.configure(redis_url, namespace="shop")
    with create_client(redis_url) as locks, locks.lock(name), redlatch.lock(name):
        assert r.exists(name, f"lock:shop/{name}") == 2


def test_threads_take_no_connection_from_the_pool(name, redis_url):
    """Checks "Connection pools and threads in Python" in docs/stores/redis.md."""

    def take_turn(_):
        with redlatch.lock(name, ttl=LONG) as held:
            return held.fence

    pool = redis.ConnectionPool.from_url(redis_url, max_connections=1)
    with pytest.raises(TypeError, match="not ConnectionPool"):
        redlatch.configure(pool)
    client = redis.Redis(connection_pool=pool)
    redlatch.configure(client)
    with client.pubsub() as subscriber:
        subscriber.subscribe(name)  # exhausts the pool
        with ThreadPoolExecutor(8) as threads:
            assert len(set(threads.map(take_turn, range(8)))) == 8
        with pytest.raises(redis.ConnectionError):
            adopt(client, renew="with").lock(name, timeout=LONG).acquire()
    pool.disconnect()


def test_old_lock_cannot_expire_during_the_wait_for_the_new_one(name, r, redis_url):
    url, had_old_lock = f"https://example.com/{name}", []
    new_name = "crawl/" + redlatch.escape(url)
    with create_client(redis_url) as locks, ThreadPoolExecutor() as threads:
        scope = {"redlatch": redlatch, "locks": locks, "r": r, "url": url}
        scope["crawl"] = lambda url: had_old_lock.append(r.exists(url))
        with locks.lock(new_name, ttl=LONG):
            worker = threads.submit(exec, pages.example(PAGE, "crawl("), scope)
            until(lambda: locks.who(new_name).waiters)
            assert not r.exists(url)
        worker.result()
    assert had_old_lock == [1]


def test_old_check_around_once_does_not_repeat_a_job(name, r, redis_url):
    def old():
        if r.set(name, 1, nx=True, ex=LONG):
            runs.append("old")

    def new():
        with suppress(redlatch.AlreadyDone), locks.once(f"nightly/{name}", slot="today", keep=3600):
            runs.append("new")

    def both():
        if r.set(name, 1, nx=True, ex=LONG):
            new()

    def count_runs(first, second):
        runs.clear()
        first()
        second()
        r.delete(name)
        locks.reset(f"nightly/{name}", slot="today")
        return len(runs)

    runs = []
    with create_client(redis_url) as locks:
        assert count_runs(old, new) == count_runs(new, old) == 2
        for other in old, new:
            assert count_runs(both, other) == count_runs(other, both) == 1


def test_old_check_in_a_script_leaves_a_failed_run_to_the_operator(
    binary, private_redis_url, tmp_path
):
    both = pages.example(PAGE, "job:export", "sh").replace("-h redis-1", f"-u {private_redis_url}")
    both = both.replace(PRINTED_URL, private_redis_url)
    both = re.sub(
        "--schedule '.*' --tz UTC", "--slot today --keep 1d", both
    )  # the test can span 02:00
    check, new = both.split("&&")
    old = f"{check} && ./export.sh | gzip > export.gz"
    (tmp_path / "redlatch").symlink_to(binary)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    env = {**os.environ, "PATH": path}
    job, runs = tmp_path / "export.sh", tmp_path / "runs"

    def count_runs(lines, outcome):
        job.write_text(f"#!/bin/sh\necho run >> runs\n{outcome}\n")
        job.chmod(0o755)
        runs.write_text("")
        for line in lines:
            subprocess.run(line, shell=True, cwd=tmp_path, env=env, check=False)
        return len(runs.read_text().split())

    assert count_runs([both, old, both], outcome="exit 1") == 1
    assert (
        count_runs([new.replace("once", "once -w 1m", 1), old, both, new], outcome="echo rows") == 1
    )
    assert gzip.decompress((tmp_path / "export.gz").read_bytes()) == b"rows\n"


def test_rollback_forgets_a_scheduled_job(binary, private_redis_url, tmp_path):
    _, new = pages.example(PAGE, "job:export", "sh").split("&&")
    [forget] = re.findall("`(redlatch history .*?)`", TEXT)
    forget = forget.replace("URL", private_redis_url).replace("NAME", "nightly/export")
    (tmp_path / "redlatch").symlink_to(binary)
    (tmp_path / "export.sh").symlink_to(shutil.which("true"))
    env = {**os.environ, "PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}"}

    def output(line):
        return subprocess.check_output(line, shell=True, cwd=tmp_path, env=env, text=True)

    list_jobs = f"redlatch history --store {private_redis_url} --json"
    output(new.replace(PRINTED_URL, private_redis_url))
    assert "nightly/export" in output(list_jobs)
    output(forget)
    assert "nightly/export" not in output(list_jobs)


@pytest.mark.proof
@pytest.mark.parametrize(("key", "parameter", "name"), KEYS)
def test_token_lock(fleet, key, parameter, name):
    old = fleet.version(OLD_LOCK.replace("job:report", key))
    new = fleet.version(NEW_LOCK.replace("job:report", name), CLIENT.replace("?prefix=", parameter))
    fleet.deploy(old, new, old)
    assert fleet.overlaps() == 0


@pytest.mark.proof
def test_watchdog(fleet):
    old = fleet.version("with watchdog_lock(r, 'job:report'): worker.work()")
    new = fleet.version(LINES["the watchdog"] + " worker.work()", CLIENT)
    fleet.deploy(old, new, old)
    assert fleet.overlaps() == 0


@pytest.mark.proof
def test_dedup_key(fleet):
    old = fleet.version(OLD_DEDUP)
    fleet.deploy(old, fleet.version(NEW_DEDUP, CLIENT), old)
    assert fleet.overlaps() == 0


@pytest.mark.proof
def test_lock_on_three_servers(fleet, request, tmp_path):
    servers = [RestartableRedis(tmp_path) for _ in range(3)]
    for each in servers:
        request.addfinalizer(each.stop)
    hosts = ",".join(f"{HOST}:{each.port}" for each in servers)
    connect = f"servers = [redis.from_url(url) for url in {[each.url for each in servers]}]"
    old = fleet.version("with majority_lock(servers, 'job:report'): worker.work()", connect)
    new = fleet.version(NEW_LOCK, LINES["Redlock"].replace("h1,h2,h3", hosts))

    def have_run_for_a_minute():
        return all(each.call("INFO")["uptime_in_seconds"] > 65 for each in servers)

    until(have_run_for_a_minute)  # like servers that are in use
    fleet.deploy(old, new, old)
    assert fleet.overlaps() == 0

    with redlatch.Client(f"redlock://{hosts}?prefix=") as locks:
        for seconds, is_visible in (60, True), (61, False):
            assert locks.mark(f"seen:{seconds}", every=seconds)
            assert any(each.call("TTL", f"seen:{seconds}") > 30 for each in servers) == is_visible


@pytest.mark.proof
def test_command(binary, fleet, monkeypatch, tmp_path):
    job = tmp_path / "report.sh"
    job.write_text(f"""#!/bin/sh
        witness() {{ redis-cli -u {fleet.witness_url} "$@"; }}
        [ "$(witness INCR holders)" = 1 ] || witness INCR overlaps
        witness DECR holders
        witness HINCRBY turns "$WORKER" 1
    """)
    job.chmod(0o755)
    (tmp_path / "redlatch").symlink_to(binary)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    line = pages.example(PAGE, "redlatch run", "sh")
    old = fleet.version(OLD_LOCK)
    new = fleet.version(
        f"subprocess.run({line!r}, shell=True, cwd={str(tmp_path)!r}, stdout=subprocess.DEVNULL)"
    )
    fleet.deploy(old, new, old)
    assert fleet.overlaps() == 0


@pytest.mark.proof
def test_both_locks_with_a_namespace(fleet, monkeypatch):
    monkeypatch.setenv("REDLATCH_NAMESPACE", "shop")
    setup = f"{CLIENT}\nurl = 'https://example.com/a'\ncrawl = lambda url: worker.work()"
    printed = pages.example(PAGE, "crawl(").replace("timeout=60", f"timeout={LONG}")
    old = fleet.version(re.sub(r"locks\.lock\(.*\), ", "", printed), setup)
    both = fleet.version(printed, setup)
    new = fleet.version(re.sub(r", r\.lock\(.*?\)", "", printed), setup)
    fleet.deploy(old, both, new, both, old)
    assert fleet.overlaps() == 0


@pytest.mark.proof
@pytest.mark.parametrize(
    ("old", "new"), [(OLD_LOCK, NEW_LOCK), (OLD_DEDUP, NEW_DEDUP)], ids=["lock", "dedup key"]
)
def test_overlap_is_detected_if_the_key_changes(fleet, old, new):
    fleet.add(fleet.version(old))
    fleet.add(fleet.version(new, CLIENT.replace("?prefix=", "")))
    until(fleet.overlaps)
    assert fleet.overlaps() > 0
