"""Python shares locks and records with Go, the command and redis-py."""

import contextlib
import datetime
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

import golang
import redlatch
from redlatch.redis_py import adopt
from support import until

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


def test_the_manuals_pairing_shares_fences_with_a_converted_lock(redis_url, server, name):
    page = (Path(__file__).parents[2] / "docs" / "migrating.md").read_text(encoding="utf-8")
    row = next(line for line in page.splitlines() if line.startswith("| redis-py"))
    key, parameter = (cell.strip(" `") for cell in row.split("|")[2:4])
    url = redis_url + parameter.replace("none", "")
    lock = adopt(server, renew="with").lock(key.replace("orders/1", name), timeout=HOUR)
    with lock:
        pass  # starts its agent

    def converted():
        with lock:
            return lock.fence

    def native():
        with client.lock(name, wait=HOUR) as held:
            return held.fence

    with redlatch.Client(url) as client, ThreadPoolExecutor() as pool, client.lock(name) as first:
        second = pool.submit(converted)
        until(lambda: len(client.who(name).waiters) == 1)
        third = pool.submit(native)
        until(lambda: len(client.who(name).waiters) == 2)
    assert first.fence < second.result() < third.result()


def test_who_mentions_a_converted_lock_with_that_key(client, server, name, caplog):
    with adopt(server, renew="with").lock(name, timeout=HOUR):
        assert client.who(name).state == "free"
    assert f"the key {name} is held by" in caplog.text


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
    zone = f"Etc/GMT{datetime.datetime.now(datetime.UTC).hour - 12:+d}"
    output(binary, "once", "--per=day", f"--tz={zone}", name, "--", "true")
    with pytest.raises(redlatch.AlreadyDone), client.once(name, per="day", tz=zone):
        pass


def test_marks_are_shared(binary, client, go, name):
    assert client.mark(name, every=HOUR)
    assert output(go, "mark", name) == "false"
    assert client.who(name)[1:] == ("sealed", (), ())
    output(binary, "once", "--every=1h", "--reset", "--yes", name)
    assert output(go, "mark", name) == "true"
    assert not client.mark(name, every=HOUR)


def test_cached_values_are_shared(binary, client, go, name):
    client.fill(name, lambda: VALUE, keep=HOUR)
    assert output(go, "fill", name, "from Go") == VALUE
    output(binary, "once", "--every=1h", "--reset", "--yes", name)
    output(go, "fill", name, "from Go")
    assert client.fill(name, lambda: VALUE, keep=HOUR) == "from Go"


@pytest.mark.parametrize(
    ("kind", "value"), [("text", "é" * 10_000), ("json", {"cents": [1, 2]})], ids=["text", "json"]
)
def test_entries_in_the_applications_cache_are_shared(client, go, server, name, kind, value):
    text = value if kind == "text" else json.dumps(value, separators=(",", ":"))
    client.fill(name, lambda: value, keep=HOUR, cache=server)
    assert output(go, f"cache-{kind}", name, "0") == text
    client.forget(name, cache=server)
    assert output(go, f"cache-{kind}", name, text) == text
    assert client.fill(name, lambda: "again", keep=HOUR, cache=server) == value


@contextlib.contextmanager
def running(*args):
    """Run a program that exits when its input ends."""
    with subprocess.Popen(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as program:
        yield program


def test_multi_locks_are_shared(client, go, name):
    a, b = f"{name}/a", f"{name}/b"
    held = client.acquire_all([b, a])
    with running(go, "hold-all", b, a) as program:
        until(lambda: client.who(a).waiters)
        held.release()
        fences = list(map(int, program.stdout.readline().split()))
        assert fences[0] > held.fences[a] and fences[1] > held.fences[b]
        with pytest.raises(redlatch.LockHeld):
            client.acquire_all([b, name], wait=0)
    client.acquire_all([a, b, name]).release()


def test_elections_are_shared(binary, client, go, name):
    def lead(held):
        until(lambda: client.who(name).waiters)  # Go campaigns again
        return held.fence

    held = client.acquire(name)  # Go subscribes while it waits, and then hears of resign at once
    with running(go, "lead", name) as program, ThreadPoolExecutor() as pool:
        until(lambda: client.who(name).waiters)
        held.release()
        first = int(program.stdout.readline())
        campaign = pool.submit(client.elect, name, lead)
        until(lambda: client.who(name).waiters)
        output(binary, "resign", name)
        assert first < campaign.result() < int(program.stdout.readline())
