"""password=, with tokens that expire as those of IAM and Entra do."""

import asyncio
import gc
import itertools
import os
import subprocess
import sys
import threading
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import golang
import redlatch
from support import until

pytestmark = pytest.mark.unix


class Tokens:
    """Issues the passwords of the user app. A new one ends the user's connections."""

    def __init__(self, set_password):
        self._set_password, self._serials = set_password, itertools.count()
        self.expire()

    def expire(self):
        self.current = f"token {next(self._serials)}/?&=%@é" + "x" * 900
        self._set_password(self.current)

    def __call__(self):
        return self.current


@pytest.fixture
def redis_login(private_redis_url):
    import redis

    with redis.Redis.from_url(private_redis_url) as admin:

        def set_password(password):
            rules = "on", "resetpass", f">{password}", "~*", "&*", "+@all"
            admin.execute_command("ACL", "SETUSER", "app", *rules)
            admin.client_kill_filter(user="app")

        yield f"redis://app@{urlsplit(private_redis_url).netloc}", Tokens(set_password)


@pytest.fixture
def postgres_login():
    import psycopg

    with golang.start_store("postgres") as url, psycopg.connect(url, autocommit=True) as admin:
        admin.execute("CREATE ROLE app LOGIN SUPERUSER")
        (rules,) = admin.execute("SHOW hba_file").fetchone()
        Path(rules).write_text("host all app all scram-sha-256\n")
        admin.execute("SELECT pg_reload_conf()")

        def set_password(password):
            admin.execute(psycopg.sql.SQL("ALTER ROLE app PASSWORD {}").format(password))
            sessions = "FROM pg_stat_activity WHERE usename = 'app'"
            admin.execute(f"SELECT pg_terminate_backend(pid, 60000) {sessions}")  # waits for them

        def needs_password():
            try:
                psycopg.connect(url, user="app").close()
            except psycopg.OperationalError:
                return True
            return False

        until(needs_password)
        parts = urlsplit(url)
        url = parts._replace(netloc=f"app@{parts.hostname}:{parts.port}").geturl()
        yield url, Tokens(set_password)


def assert_renews(held):
    """A renewal on a connection that has just been cut may fail, but a later one succeeds."""

    def renewed():
        try:
            held.renew()
        except redlatch.Unavailable:
            return False
        return True

    until(renewed)


def await_background_logins(admin_url):
    """Wait for the agent's subscription, which is the last connection that a hold opens on Redis.

    A login that is in progress when its token expires is rejected.
    """
    import redis

    with redis.Redis.from_url(admin_url) as admin:
        until(admin.pubsub_channels)


def test_hold_on_redis_survives_the_expiry_of_its_token(redis_login, private_redis_url):
    url, tokens = redis_login
    with redlatch.Client(url, password=tokens) as client, client.lock("x", ttl=300) as held:
        await_background_logins(private_redis_url)
        tokens.expire()
        assert_renews(held)


def test_hold_on_postgres_survives_the_expiry_of_two_tokens(postgres_login):
    url, tokens = postgres_login
    with redlatch.Client(url, password=tokens) as client, client.lock("x", ttl=300) as held:
        for _ in range(2):
            tokens.expire()
            assert_renews(held)


def test_event_loop_uses_a_new_token(redis_login, private_redis_url):
    url, tokens = redis_login
    redlatch.configure(url, password=tokens)

    async def main():
        async with redlatch.lock("x", ttl=300) as held:
            await asyncio.to_thread(await_background_logins, private_redis_url)
            tokens.expire()
            await asyncio.to_thread(assert_renews, held)

    asyncio.run(main())


def test_text_is_a_password(redis_login):
    url, tokens = redis_login
    with redlatch.Client(url, password=tokens()) as client:
        assert client.mark("x", every=60)
        assert "token" not in repr(client)


@pytest.mark.parametrize("fault", ["raises", "hangs"])
def test_previous_token_is_used_while_the_function_fails(caplog, fault, redis_login):
    url, tokens = redis_login
    broken, repaired = threading.Event(), threading.Event()

    def password():
        if broken.is_set() and not repaired.is_set():
            if fault == "raises":
                raise OSError(f"cannot replace {tokens()}")
            repaired.wait()
        return tokens()

    with redlatch.Client(url, password=password) as client, client.lock("x", ttl=300) as held:
        broken.set()
        tokens._set_password(tokens())  # it only ends the connections
        assert_renews(held)
        if fault == "raises":
            until(lambda: "the password function failed with OSError" in caplog.text)
        repaired.set()
        assert tokens() not in caplog.text


@pytest.mark.parametrize("result", [None, b"secret", "", OSError("no credentials")])
def test_first_call_reports_a_failed_function(redis_login, result):
    url, tokens = redis_login
    results = [result]

    def password():
        value = results.pop() if results else tokens()
        if isinstance(value, Exception):
            raise value
        return value

    with redlatch.Client(url, password=password) as client:
        with pytest.raises(redlatch.Unavailable, match="password function"):
            client.acquire("x")
        client.acquire("x").release()


def test_invalid_passwords_are_rejected():
    async def awaited():
        return "secret"

    for password in "", b"secret", 7, awaited:
        with pytest.raises((TypeError, ValueError), match="password"):
            redlatch.Client(password=password)
    with pytest.raises(ValueError, match="specified twice") as caught:
        redlatch.Client("redis://app:one@127.0.0.1:1", password="secret").acquire("x")
    assert "secret" not in str(caught.value)


def test_dropped_client_stops_its_agent():
    client = redlatch.Client(password=lambda: "files need none")
    client.acquire("x").release()
    process = client._supervisor._current.process
    del client
    until(lambda: (gc.collect(), process.exited())[1])


PROGRAM = """
import multiprocessing, os, sys, redlatch

def token():
    return os.environ["TOKEN"]

if sys.argv[2] == "imported":
    redlatch.configure(os.environ["URL"], password=lambda: token())

def child():
    try:
        redlatch.acquire("x").release()
        print("locked")
    except redlatch.Unavailable as error:
        print(error.__cause__)

if __name__ == "__main__":
    if sys.argv[2] != "imported":
        redlatch.configure(os.environ["URL"], password=eval(sys.argv[2]))
    redlatch.acquire("x").release()
    process = multiprocessing.get_context(sys.argv[1]).Process(target=child)
    process.start()
    process.join()
"""


@pytest.mark.parametrize(
    ("method", "function", "output"),
    [
        ("fork", "lambda: token()", "locked"),
        ("spawn", "token", "locked"),
        ("spawn", "imported", "locked"),
        ("spawn", "lambda: token()", "call configure in the child"),
    ],
)
def test_child_process_calls_the_function(function, method, output, redis_login, tmp_path):
    url, tokens = redis_login
    Path(tmp_path, "main.py").write_text(PROGRAM)
    args = [sys.executable, "main.py", method, function]
    env = os.environ | {"URL": url, "TOKEN": tokens()}
    assert output in subprocess.check_output(args, cwd=tmp_path, env=env, text=True)
