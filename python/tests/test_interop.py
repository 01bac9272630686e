"""Python shares locks and records with Go, the command and redis-py."""

import datetime
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

import golang
import pages
import redlatch

HOUR = 3600
VALUE = 'naïve "value"\n'


@pytest.fixture
def client(monkeypatch, redis_url):
    monkeypatch.setenv("REDLATCH_URL", redis_url)
    with redlatch.Client(gaps=True) as client:
        yield client


@pytest.fixture
def server(redis_url):
    with redis.Redis.from_url(redis_url, socket_timeout=None) as server:
        yield server


@pytest.fixture(scope="module")
def go():
    return golang.build("verify/cmd/testclient")


def output(*args):
    return subprocess.check_output(args, encoding="utf-8")


def test_four_clients_lose_no_update(binary, client, go, server, name, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    Path("counter").write_text("0\n")
    increment = "read n <counter; sleep 0.02; echo $((n + 1)) >counter"
    rounds = 10

    def increment_under(lock):
        with lock:
            output("sh", "-c", increment)

    clients = [
        lambda: increment_under(client.lock(name)),
        lambda: increment_under(server.lock(f"lock:{name}", timeout=HOUR, sleep=0.005)),
        lambda: output(go, "run", name, increment),
        lambda: output(binary, "run", "--wait=forever", name, "--", "sh", "-c", increment),
    ]
    with ThreadPoolExecutor(len(clients)) as pool:
        for _ in range(rounds):
            for future in [pool.submit(call) for call in clients]:
                future.result()
    assert int(Path("counter").read_text()) == rounds * len(clients)


def test_go_and_the_command_see_a_python_run(binary, client, go, name):
    with client.once(name, every=HOUR) as run:
        run.result = VALUE
    assert output(go, "once", name, "again") == VALUE
    assert output(binary, "once", "--every=1h", name, "--", "echo", "again") == ""


def test_python_sees_a_go_run(client, go, name):
    output(go, "once", name, VALUE)
    with pytest.raises(redlatch.AlreadyDone) as done, client.once(name, every=HOUR):
        pass
    assert done.value.result == VALUE


def test_python_sees_the_commands_daily_run(binary, client, name):
    # It is noon in this zone, so the day cannot end during the test.
    zone = f"Etc/GMT{datetime.datetime.now(datetime.timezone.utc).hour - 12:+d}"
    output(binary, "once", "--per=day", f"--tz={zone}", name, "--", "true")
    with pytest.raises(redlatch.AlreadyDone), client.once(name, per="day", tz=zone):
        pass


def test_marks_are_shared(binary, client, go, name):
    assert client.mark(name, every=HOUR)
    assert output(go, "mark", name) == "false"
    output(binary, "once", "--every=1h", "--reset", "--yes", name)
    assert output(go, "mark", name) == "true"
    assert not client.mark(name, every=HOUR)


def test_cached_values_are_shared(binary, client, go, name):
    client.fill(name, lambda: VALUE, keep=HOUR)
    assert output(go, "fill", name, "from Go") == VALUE
    output(binary, "once", "--every=1h", "--reset", "--yes", name)
    output(go, "fill", name, "from Go")
    assert client.fill(name, lambda: VALUE, keep=HOUR) == "from Go"


def test_migration_example_shares_locks_with_redis_py(redis_url, server):
    example = pages.example("docs/migrating.md", "redis://redis-1")
    old_lock = server.lock("orders/42", timeout=HOUR, blocking=False)
    acquired = []
    scope = {"update_order": lambda: acquired.append(old_lock.acquire())}
    exec(example.replace("redis://redis-1", redis_url), scope)
    with scope["locks"] as locks, old_lock, pytest.raises(redlatch.LockHeld):
        locks.acquire("orders/42", wait=0)
    assert acquired == [False]
