"""Follows the manual's procedures that change a running system, while a fleet is working."""

import dataclasses
import json
import os
import re
import select
import socket
import socketserver
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

import golang
import pages
import recipes
import redlatch
from fleet import HOSTS, ORDER, PLAIN, Fleet, events
from restartable import HOST, RestartableRedis
from support import LONG, command, until

pytestmark = pytest.mark.proof

CONFIGURATION = "docs/operations/configuration.md"
MOVING = "docs/operations/moving.md"
DAILY = "--per", "day", "--tz", "UTC"


@pytest.fixture
def fleet(binary, monkeypatch, tmp_path):
    """A fleet that is not started yet. Request it last, so that it stops before the servers."""
    recipes.avoid_hour(0)  # the jobs are daily
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", os.path.dirname(binary), prepend=os.pathsep)
    hosts = Fleet()
    yield hosts
    hosts.kill()


@pytest.fixture
def two_stores(monkeypatch, request):
    """Set OLD_URL and NEW_URL to new stores. By default, the move is from Redis to PostgreSQL."""
    old_kind, new_kind = getattr(request, "param", "redis to postgres").split(" to ")
    with golang.start_store(old_kind) as old, golang.start_store(new_kind) as new:
        monkeypatch.setenv("REDLATCH_URL", old)
        monkeypatch.setenv("OLD_URL", old)
        monkeypatch.setenv("NEW_URL", new)
        yield old, new


@pytest.fixture
def private_postgres_url():
    with golang.start_store("postgres") as url:
        yield url


@pytest.fixture
def start_redis(tmp_path):
    """A function that starts a server, which is stopped when the test ends."""
    with ExitStack() as stack:

        def start_server(*configuration, sentinel=False):
            server = RestartableRedis(tmp_path, *configuration, sentinel=sentinel)
            stack.callback(server.stop)
            return server

        yield start_server


@pytest.fixture
def two_redis_servers(start_redis):
    return [start_redis("repl-diskless-sync-delay 0") for _ in range(2)]


def shell(script, **variables):
    """Run commands that must succeed, and return their output."""
    return subprocess.check_output(["sh", "-ec", script], env=os.environ | variables, text=True)


def copy_completed_jobs(new_client_arguments=""):
    """Run the script that copies the completed jobs."""
    script = pages.example(MOVING, "new.mark")
    script = script.replace('["NEW_URL"]', f'["NEW_URL"]{new_client_arguments}')
    subprocess.run([sys.executable, "-c", script], check=True)


def inline_command(start):
    """Return the only command in the prose of the page on moving that has the given start."""
    page = (golang.REPOSITORY / MOVING).read_text(encoding="utf-8")
    [printed] = re.findall(rf"`({start}[^`]*)`", page)
    return printed


def has_succeeded(url, job):
    status = ["redlatch", "once", "--store", url, *DAILY, "--status", "--require-success", job]
    return subprocess.run(status, check=False).returncode == 0


def assert_paused(url, job):
    with redlatch.Client(url) as client, pytest.raises(redlatch.Paused):
        client.acquire(job, pause=True)


def with_order_lock(python, lock_command):
    """Return programs that lock the order in another way. Their jobs stay in the old store."""
    _, report = PLAIN.python.split("\n\n")
    return dataclasses.replace(PLAIN, python=f"{python}\n{report}", lock_command=lock_command)


def test_changing_only_the_url_is_unsafe(two_stores, fleet):
    """This also shows that the fleet detects a wrong procedure."""
    _, new = two_stores
    fleet.start()
    with pytest.raises(AssertionError, match=r"entered \S+ beside|repeated jobs"):
        fleet.deploy(REDLATCH_URL=new)


@pytest.mark.parametrize("two_stores", ["redis to postgres", "mysql to redis"], indirect=True)
def test_locking_in_both_stores(two_stores, fleet):
    in_both = pages.example(MOVING, "def ship")
    in_new = re.sub(r"@redlatch.lock.*\n", "", in_both)
    old_command = f"redlatch run -w 60 {ORDER} --"
    new_command = f"redlatch run --store env:NEW_URL -w 60 {ORDER} -- ./ship.sh"
    fleet.start()
    fleet.deploy(with_order_lock(in_both, f"{old_command} {new_command}"))
    fleet.deploy(with_order_lock(in_new, new_command))
    fleet.stop()
    fleet.check()


def test_stopping_and_switching(two_stores, fleet):
    _, new = two_stores
    fleet.start()
    command("pause", "backup", "--for", "1h")
    command("hold", "deploy", "--for", "1h")
    fleet.stop()
    listing = shell(pages.example(MOVING, "redlatch wait", "sh"))
    assert "backup" in listing
    assert "deploy" in listing

    copy_completed_jobs()
    pending = len(events("succeed"))
    for tenant in range(pending + 1):
        assert has_succeeded(new, f"reports/{tenant}") == (tenant < pending)
    command("pause", "--store", new, "backup", "--for", "1h")
    fleet.start(REDLATCH_URL=new)
    assert_paused(new, "backup")


WINDOWS = {
    "scheduled": {"schedule": "0 0 * * *", "tz": "UTC"},
    "daily": {"per": "day", "tz": "UTC"},
    "interval": {"every": LONG},
    "issue#12": {"every": LONG},
    "keyed": {"slot": "a b/c", "keep": LONG},
}


@pytest.mark.parametrize(
    "two_stores", ["redis to postgres", "mysql to redis", "etcd to mysql"], indirect=True
)
def test_script_copies_only_completed_work(two_stores, fleet):
    _, new_url = two_stores
    for name, window in WINDOWS.items():
        with redlatch.once(f"done/{name}", attempts=2, **window) as run:
            run.result = '{"kind":"cache","begun":1}'
        with suppress(ZeroDivisionError), redlatch.once(f"failed/{name}", attempts=2, **window):
            raise ZeroDivisionError
        assert redlatch.mark(f"marked/{name}", **window)
    redlatch.fill("entry", lambda: "old", keep=LONG)
    redlatch.acquire("broken").detach(ttl=LONG)
    command("break", "broken", "--yes", "--reason", "it is stuck")
    redlatch.close()

    copy_completed_jobs()

    with redlatch.Client(new_url) as new:
        for name, window in WINDOWS.items():
            with pytest.raises(redlatch.AlreadyDone), new.once(f"done/{name}", **window):
                pass
            with new.once(f"failed/{name}", attempts=1, **window):
                pass
            assert not new.mark(f"marked/{name}", **window)
        assert new.fill("entry", lambda: "new", keep=LONG) == "new"
        assert new.who("broken").state == "free"
    scheduled = "once", "--store", new_url, "--schedule", "0 0 * * *", "--tz", "UTC"
    assert command(*scheduled, "done/scheduled", "--", "echo", "ran again") == ""


@pytest.mark.parametrize("caller", ["python", "command"])
@pytest.mark.parametrize(
    ("parameters", "namespace"), [("", None), ("", "shop"), ("?key_template={name}", None)]
)
def test_switching_keeps_the_end_of_an_interval(
    binary, monkeypatch, two_redis_servers, caller, parameters, namespace
):
    old, new = (server.url + parameters for server in two_redis_servers)
    monkeypatch.setenv("PATH", os.path.dirname(binary), prepend=os.pathsep)
    monkeypatch.setenv("OLD_URL", old)
    monkeypatch.setenv("NEW_URL", new)
    if namespace:
        monkeypatch.setenv("REDLATCH_NAMESPACE", namespace)

    def try_job(url, hours):
        """Start the job, and report whether it ran."""
        if caller == "command":
            job = "once", "--store", url, "--every", f"{hours}h", "report"
            return command(*job, "--", "echo", "ran") == "ran\n"
        with (
            redlatch.Client(url) as client,
            suppress(redlatch.AlreadyDone),
            client.once("report", every=hours * 3600),
        ):
            return True
        return False

    assert try_job(old, hours=11)  # the record of a job with every=23h that ran 12 hours ago
    shell(pages.example(MOVING, "redlatch wait", "sh"))
    copy_completed_jobs()

    assert not try_job(new, hours=23)
    record = json.loads(
        command("once", "--store", new, "--every", "23h", "--status", "--json", "report")
    )
    assert 10 < record["done"]["left_ms"] / 3_600_000 <= 11


DJANGO_HOST = """
import redis
from django.conf import settings
from redlatch.redis_py import adopt

os.environ["OLD_CACHE_URL"] = {old_url!r}
backend = "django_redis.cache.RedisCache"
CACHES = {{"default": {{"BACKEND": backend, "LOCATION": {cache_url!r}, "KEY_PREFIX": "shop"}}}}
{first_step}
settings.configure(CACHES=CACHES)
from django.core.cache import cache, caches

def send_report():
    cache.set("page", "text", timeout=1)
    say("entered")
    input()

try:
    exec({program!r})
except (redis.exceptions.LockError, redlatch.LockHeld):
    say("held")
"""


def program_on_the_cache(setup):
    """Return a program that sends the report under a lock that uses Django's default cache."""
    if setup == "kept key":
        printed = pages.example("docs/migrating.md", "make_key")
        return printed.replace("wait=30", "wait=0")
    if setup == "converted cache.lock":
        prepare = pages.example("docs/python/redis-py.md", "adopt(redis.Redis")
        lock = f'cache.lock("report", timeout={LONG}, blocking_timeout=0)'
    elif setup == "adopted client":
        prepare = 'r = cache.client.get_client(); adopt(r, renew="with", ttl=30)'
        lock = f'r.lock("report", timeout={LONG}, blocking_timeout=0)'
    else:
        prepare = "redlatch.configure(cache.client.get_client())"
        lock = 'redlatch.lock("report", wait=0)'
    return f"{prepare}\nwith {lock}: send_report()"


@pytest.mark.parametrize(
    "setup", ["converted cache.lock", "kept key", "adopted client", "configured client"]
)
def test_moving_the_cache_leaves_the_locks(start, two_redis_servers, setup):
    old, new = two_redis_servers

    def start_host(cache_server, *, after_first_step):
        program, first_step = program_on_the_cache(setup), ""
        if after_first_step:
            first_step = pages.example(MOVING, 'CACHES["locks"] =')
            program = program.replace('CACHES["default"]', 'CACHES["locks"]')
            program = re.sub(r"\bcache\.(?=\w)", 'caches["locks"].', program)
        urls = {"old_url": old.url, "cache_url": cache_server.url}
        return start(DJANGO_HOST.format(first_step=first_step, program=program, **urls))

    holder = start_host(old, after_first_step=False)
    assert holder.read() == "entered"
    assert start_host(old, after_first_step=True).read() == "held"
    assert start_host(new, after_first_step=True).read() == "held"

    until(lambda: not old.call("EXISTS", "shop:1:page"))
    old.call("CONFIG", "SET", "maxmemory-policy", "noeviction")
    assert start_host(new, after_first_step=True).read() == "held"
    holder.proceed()
    assert holder.finish() == []
    assert start_host(new, after_first_step=True).read() == "entered"

    # Without the first step, a host with the new cache becomes a second holder.
    assert start_host(new, after_first_step=False).read() == "entered"


def test_changing_the_namespace(monkeypatch, private_redis_url, fleet):
    for variable in "REDLATCH_URL", "OLD_URL", "NEW_URL":
        monkeypatch.setenv(variable, private_redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", "old")
    fleet.start()
    fleet.stop()
    copy_completed_jobs(', namespace="new"')
    fleet.start(REDLATCH_NAMESPACE="new")


class HostName(socketserver.ThreadingTCPServer):
    """Stands for a host name that can move: only new connections reach the new port."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__((HOST, 0), None)
        self.port = port
        self.url = f"redis://{HOST}:{self.server_address[1]}"

    def finish_request(self, client, _):
        with suppress(OSError), socket.create_connection((HOST, self.port)) as server:
            peers = {client: server, server: client}
            while True:
                [source, *_], _, _ = select.select(peers, [], [])
                data = source.recv(65536)
                if not data:
                    return
                peers[source].sendall(data)


@contextmanager
def host_name(port):
    with HostName(port) as name:
        threading.Thread(target=name.serve_forever).start()
        try:
            yield name
        finally:
            name.shutdown()


def run_redis_step(marker, awaited, old, new):
    """Run a step's first command, and repeat its second until the output has the awaited text."""
    script = pages.example(MOVING, marker, "sh")
    script = script.replace("-h redis-1", f"-h {HOST} -p {old.port}")
    script = script.replace("-h redis-2", f"-h {HOST} -p {new.port}")
    script = script.replace("IP 6379", f"{HOST} {new.port}")
    action, query = script.replace("redis-1 6379", f"{HOST} {old.port}").splitlines()
    assert shell(action) == "OK\n"
    until(lambda: awaited in shell(query))


def replicate(old, new):
    run_redis_step("REPLICAOF", f"ip={HOST},port={new.port},state=online", old, new)


def test_replicating_redis_and_moving_its_host_name(monkeypatch, two_redis_servers, fleet):
    old, new = two_redis_servers
    with host_name(old.port) as name:
        monkeypatch.setenv("REDLATCH_URL", name.url)
        fleet.start()
        command("pause", "backup", "--for", "1h")
        with redlatch.lock("long-work") as held:
            replicate(old, new)
            fleet.expects_errors = True
            run_redis_step("FAILOVER", "role:master", old, new)
            name.port = new.port
            fleet.await_work()
            held.renew()
            old.stop()
            fleet.await_work()
            held.renew()
        fleet.stop()
    assert_paused(new.url, "backup")
    assert " ok " in command("history", "--store", new.url, "reports/1")


def test_replicating_redis_and_changing_the_url(monkeypatch, two_redis_servers, fleet):
    old, new = two_redis_servers
    monkeypatch.setenv("REDLATCH_URL", old.url)
    fleet.start()
    replicate(old, new)
    fleet.await_work()
    fleet.stop()
    run_redis_step("FAILOVER", "role:master", old, new)
    fleet.start(REDLATCH_URL=new.url)
    for tenant in range(len(events("succeed")) - 1):
        assert has_succeeded(new.url, f"reports/{tenant}")

    old.call("CONFIG", "REWRITE")
    old.restart()
    with redlatch.Client(old.url) as forgotten_host, pytest.raises(redlatch.Unavailable):
        forgotten_host.acquire(ORDER, wait=0)


def await_replicas(master, count):
    """Wait until that many replicas have acknowledged every write so far."""
    offset = master.call("INFO", "replication")["master_repl_offset"]

    def have_caught_up():
        info = master.call("INFO", "replication")
        replicas = [info.get(f"slave{number}", {}) for number in range(count)]
        return all(each.get("state") == "online" and each["offset"] >= offset for each in replicas)

    until(have_caught_up)


@pytest.mark.parametrize("parameters", ["", "?replicas=1&ttl=60s"])
def test_replicating_redis_that_has_a_replica(
    monkeypatch, start_redis, two_redis_servers, fleet, parameters
):
    old, new = two_redis_servers
    replica = start_redis(f"replicaof {HOST} {old.port}")
    await_replicas(old, 1)
    monkeypatch.setenv("REDLATCH_URL", old.url + parameters)
    fleet.start()
    replicate(old, new)
    fleet.stop()
    await_replicas(old, 2)  # either replica could now be promoted
    run_redis_step("FAILOVER", "role:master", old, new)
    follow = inline_command("REPLICAOF").replace("redis-2 6379", f"{HOST} {new.port}")
    replica.call(*follow.split())
    await_replicas(new, 2)
    fleet.start(REDLATCH_URL=new.url + parameters)

    for server in old, new, replica:
        server.call(*inline_command("CONFIG REWRITE").split())
    fleet.expects_errors = True
    old.stop()
    replica.restart()
    await_replicas(new, 1)
    fleet.await_work()


@pytest.mark.parametrize(("parameters", "other_replicas"), [("", 0), ("?replicas=all&ttl=60s", 1)])
def test_replacing_the_master_of_sentinel(
    monkeypatch, start_redis, two_redis_servers, fleet, parameters, other_replicas
):
    """The fleet keeps working. With several replicas, only replicas=all rules out a lost lock."""
    old, new = two_redis_servers
    for _ in range(other_replicas):
        start_redis("repl-diskless-sync-delay 0", f"replicaof {HOST} {old.port}")
    await_replicas(old, other_replicas)
    sentinel = start_redis(
        f"sentinel monitor locks {HOST} {old.port} 1",
        "sentinel down-after-milliseconds locks 5000",
        sentinel=True,
    )

    def master_port():
        return sentinel.call("SENTINEL MASTER", "locks")["port"]

    def linked_replicas():
        replicas = sentinel.call("SENTINEL SLAVES", "locks")
        return [each for each in replicas if each["master-link-status"] == "ok"]

    def clients_know_the_replicas():
        """A client notices a replica within two seconds of its first copy."""
        return all(int(each["age"]) > 3 for each in old.call("CLIENT LIST", "TYPE", "replica"))

    until(lambda: len(linked_replicas()) == other_replicas)
    monkeypatch.setenv("REDLATCH_URL", f"redis+sentinel://{HOST}:{sentinel.port}/locks{parameters}")
    fleet.start()
    command("pause", "backup", "--for", "1h")
    fleet.expects_errors = True
    with redlatch.lock("long-work") as held:
        replicate(old, new)
        list_replicas = inline_command("SENTINEL REPLICAS").split()
        until(lambda: str(new.port) in str(sentinel.call(*list_replicas)))
        until(lambda: len(linked_replicas()) == other_replicas + 1)
        until(clients_know_the_replicas)
        sentinel.call(*inline_command("SENTINEL FAILOVER").split())
        until(lambda: master_port() != old.port)
        old.stop()
        sentinel.call(*inline_command("SENTINEL RESET").split())
        fleet.await_work()
        held.renew()
    assert_paused(os.environ["REDLATCH_URL"], "backup")


def test_rotating_a_redis_password(monkeypatch, restartable_redis, fleet):
    server = restartable_redis
    password_file = Path("password").absolute()
    password_file.write_text("OLD")
    url = f"redis://locker@{HOST}:{server.port}?password_file={password_file}"
    monkeypatch.setenv("REDLATCH_URL", url)
    server.call(*command("doctor", "--acl").replace("PASSWORD", "OLD").split())
    add, remove = pages.example(CONFIGURATION, "ACL SETUSER", "text").splitlines()
    fleet.start()
    with redlatch.lock("long-work") as held:
        server.call(*add.split())
        fleet.await_work()
        Path("password.new").write_text("NEW")
        Path("password.new").replace(password_file)
        fleet.await_work()  # a command that has read the old password has now logged in
        server.call(*remove.split())
        fleet.await_work()

        fleet.expects_errors = True
        server.call("CLIENT", "KILL", "USER", "locker")
        fleet.await_work()
        held.renew()


@pytest.mark.parametrize(
    "schema", ["GRANT CREATE ON SCHEMA public TO app", "CREATE SCHEMA AUTHORIZATION app"]
)
def test_changing_to_a_second_postgresql_role(private_postgres_url, fleet, schema):
    server = urlsplit(private_postgres_url)
    old_url, new_url = (
        server._replace(netloc=f"{role}@{server.hostname}:{server.port}").geturl()
        for role in ("app", "app2")
    )
    with psycopg.connect(private_postgres_url, autocommit=True) as administrator:
        administrator.execute(f"CREATE ROLE app LOGIN; {schema}")
        fleet.start(REDLATCH_URL=old_url)
        administrator.execute(pages.example(CONFIGURATION, "CREATE ROLE", "sql"))
        fleet.deploy(REDLATCH_URL=new_url)
        administrator.execute("ALTER ROLE app NOLOGIN")
        fleet.await_work()


def test_turning_on_persistence(monkeypatch, restartable_redis, fleet):
    server = restartable_redis
    monkeypatch.setenv("REDLATCH_URL", server.url)
    fleet.start()
    for line in pages.example("docs/stores/redis.md", "appendonly", "conf").splitlines():
        server.call("CONFIG", "SET", *line.split())
    server.call("CONFIG", "REWRITE")

    def is_rewritten():
        info = server.call("INFO", "persistence")
        return not info["aof_rewrite_in_progress"] and not info["aof_rewrite_scheduled"]

    until(is_rewritten)
    with redlatch.lock("long-work") as held:
        fleet.expects_errors = True
        server.restart()
        fleet.await_work()
        held.renew()
    assert has_succeeded(server.url, "reports/0")


def test_pausing_jobs_for_maintenance(monkeypatch, private_redis_url, fleet):
    monkeypatch.setenv("REDLATCH_URL", private_redis_url)
    recipe = pages.example("docs/operations/monitoring.md", "redlatch resume", "sh")
    pause, wait, resume = recipe.replace("nightly/", "reports/").splitlines()
    fleet.start(dataclasses.replace(PLAIN, python=PLAIN.python.replace("tz=", "pause=True, tz=")))
    shell(pause)
    shell(wait)
    successes = events("succeed")
    holds = len(events("leave"))
    until(lambda: len(events("leave")) > holds + 10 * len(HOSTS))
    assert events("succeed") == successes
    shell(resume)
    fleet.await_work()


def test_changing_a_schedule(monkeypatch, private_redis_url, fleet):
    monkeypatch.setenv("REDLATCH_URL", private_redis_url)
    recipes.avoid_hour(7)
    record_success = pages.example("docs/command/cron.md", "'0 7 28 * *'", "sh")
    nightly = {"schedule": "0 0 * * *", "tz": "UTC"}
    monthly = {"schedule": "0 7 28 * *", "tz": "UTC"}

    command("pause", "billing", "--for", "1h")
    assert subprocess.run(["sh", "-c", record_success], check=False).returncode == 75
    command("resume", "billing")

    with redlatch.once("billing", **nightly):
        operator = subprocess.Popen(["sh", "-c", record_success])
        until(lambda: redlatch.who("billing").waiters)
    assert operator.wait() == 0
    with pytest.raises(redlatch.AlreadyDone), redlatch.once("billing", **monthly):
        pass
    edited_job = "once", "--schedule", monthly["schedule"], "--tz", "UTC", "billing"
    assert command(*edited_job, "--", "echo", "billed again") == ""


@pytest.mark.parametrize("caller", ["python", "command"])
def test_recording_a_success_that_was_not_recorded(
    binary, caplog, monkeypatch, restartable_redis, caller
):
    monkeypatch.setenv("REDLATCH_URL", restartable_redis.url)
    monkeypatch.setenv("PATH", os.path.dirname(binary), prepend=os.pathsep)
    recipes.avoid_hour(0)
    page = (golang.REPOSITORY / "docs/operations/troubleshooting.md").read_text(encoding="utf-8")
    example = r"^\| `NOT RECORDED`.*`(redlatch once [^`]*)`"
    [record_success] = re.findall(example, page, re.MULTILINE)

    def run_in_python():
        with redlatch.once("report", per="day", tz="UTC"):
            pass
        return caplog.text

    def run_as_command():
        return shell("redlatch once --per day --tz UTC report -- true 2>&1")

    run_job = {"python": run_in_python, "command": run_as_command}[caller]
    restartable_redis.call("ACL", "SETUSER", "default", "-@hash")
    assert "NOT RECORDED" in run_job()
    restartable_redis.call("ACL", "SETUSER", "default", "+@hash")
    assert not has_succeeded(restartable_redis.url, "report")

    shell(record_success.replace("NAME", "report"))
    with pytest.raises(redlatch.AlreadyDone):
        run_in_python()
    assert command("once", *DAILY, "report", "--", "echo", "reported again") == ""
