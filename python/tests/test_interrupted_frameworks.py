"""A lost lock stops its block inside real frameworks and libraries, and they keep working."""

import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import golang
from recipes import request, running, serving

PROGRAMS = Path(__file__).parent / "blocks"

pytestmark = [pytest.mark.proof, pytest.mark.unix]


@pytest.fixture(autouse=True)
def programs(monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(sys.executable), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONPATH", str(PROGRAMS), prepend=os.pathsep)


@pytest.mark.parametrize("worker", ["sync", "gthread", "gevent"])
def test_gunicorn(worker):
    with serving(f"gunicorn -k {worker} -b fd://{{fd}} losing_wsgi:app") as port:
        status, first = request(port, "GET", "/job")
        assert status == 200 and first.startswith("lost")
        assert request(port, "GET", "/stream") == (200, "unharmed, then lost")
        assert request(port, "GET", "/job") == (200, first)


def test_fastapi():
    with serving("uvicorn --fd {fd} losing_asgi:app") as port:
        status, first = request(port, "GET", "/job")
        assert status == 200 and first.startswith("lost")
        assert request(port, "GET", "/dependency") == (200, "unharmed")
        assert request(port, "GET", "/coroutine") == (200, "lost")
        assert request(port, "GET", "/job") == (200, first)


def test_event_loop_survives_a_view_that_calls_asynchronous_code(start):
    """Under ASGI, the view's thread runs these calls for tasks of the server's event loop."""
    child = start("""
        import asyncio, os
        from asgiref.sync import async_to_sync, sync_to_async
        from interrupts import lock, lose, work, work_while_watched

        def query(held):
            lose(held)
            work_while_watched()

        async def fetch(held):
            await asyncio.gather(sync_to_async(query)(held))

        def view():
            try:
                with lock() as held:
                    async_to_sync(fetch)(held)
                    work()
            except redlatch.LockLost:
                return "lost"

        try:
            say(asyncio.run(sync_to_async(view)()))
        except KeyboardInterrupt:
            say("the event loop has ended")
            os._exit(0)  # the view's thread still waits for it
    """)
    assert child.finish() == ["lost"]


def test_block_does_not_end_before_its_asynchronous_code(start):
    """async_to_sync runs it in another thread, which an interrupt would leave running."""
    child = start("""
        from contextlib import suppress
        from asgiref.sync import async_to_sync
        from interrupts import lock, lose, work, work_while_watched

        async def job(held):
            lose(held)
            for _ in range(2):  # only the second signal finds a blocking call
                work_while_watched(is_over=has_ended.is_set)
            say("the job has ended")

        has_ended = threading.Event()
        with suppress(redlatch.LockLost), lock() as held:
            try:
                async_to_sync(job)(held)
                work()
            finally:
                say("the block has ended")
                has_ended.set()
    """)
    assert child.finish() == ["the job has ended", "the block has ended"]


def test_blocking_call_of_that_code_returns_first(start):
    """An interrupt would pass through the tasks of another thread, and leave their work running."""
    child = start("""
        from concurrent.futures import ThreadPoolExecutor
        from contextlib import suppress
        from asgiref.sync import async_to_sync, sync_to_async
        from interrupts import lock, lose, work, work_while_watched

        def respond(held):
            lose(held)
            for _ in range(2):  # only the second signal finds a blocking call
                work_while_watched(is_over=has_ended.is_set)

        def query(held):
            try:
                ThreadPoolExecutor().submit(respond, held).result()
                say("the call has returned")
            finally:
                has_ended.set()

        async def job(held):
            await sync_to_async(query)(held)

        has_ended = threading.Event()
        with suppress(redlatch.LockLost), lock() as held:
            async_to_sync(job)(held)
            work()
        say("the block has ended")
    """)
    assert child.finish() == ["the call has returned", "the block has ended"]


@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent"])
def test_celery(pool, monkeypatch, private_redis_url):
    import celery

    monkeypatch.setenv("CELERY_BROKER_URL", private_redis_url)
    monkeypatch.setenv("CELERY_RESULT_BACKEND", private_redis_url)
    worker = f"celery --app losing_tasks worker --pool {pool} --concurrency 1 --without-mingle"
    with running(worker), celery.Celery(set_as_current=False) as app:
        first, second = (app.send_task("job").get() for _ in range(2))
    assert first.startswith("lost") and second == first


def test_apscheduler(start):
    child = start("""
        import losing, queue
        from apscheduler.schedulers.background import BackgroundScheduler

        results, scheduler = queue.SimpleQueue(), BackgroundScheduler()
        scheduler.start()
        for _ in range(2):
            scheduler.add_job(lambda: results.put(losing.job()), misfire_grace_time=None)
            say(results.get())
    """)
    assert child.finish() == [f"lost in {child.pid}"] * 2


def test_subprocess_is_killed(start):
    child = start("""
        import subprocess
        try:
            with redlatch.lock("x", ttl=LONG) as held:
                threading.Thread(target=lambda: (input(), lose(held))).start()
                subprocess.run(["sh", "-c", f"echo started; exec sleep {LONG}"])
        except redlatch.LockLost:
            say("lost")
    """)
    assert child.read() == "started"
    child.proceed()
    assert child.finish() == ["lost"]  # the subprocess would keep the output open


def test_jupyter(start, monkeypatch, tmp_path):
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps"]
    requirements = PROGRAMS / "requirements-jupyter.txt"
    subprocess.run([*install, "--target", tmp_path, "--requirement", requirements], check=True)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    for variable in "IPYTHONDIR", "JUPYTER_DATA_DIR":
        monkeypatch.setenv(variable, str(tmp_path / variable))
    child = start("""
        from jupyter_client.manager import start_new_kernel

        manager, kernel = start_new_kernel(startup_timeout=LONG)
        try:
            for cell in (
                "import losing\\nwith losing.lock(): losing.work()",
                "block = losing.lock(); held = block.__enter__()",
                "losing.outlast(held)",
            ):
                reply = kernel.execute_interactive(cell, output_hook=id)["content"]
                say(reply.get("ename", reply["status"]))
        finally:
            manager.shutdown_kernel(now=True)
    """)
    assert child.finish() == ["LockLost", "ok", "ok"]


@pytest.mark.parametrize("place", ["main thread", "other thread"])
@pytest.mark.parametrize(("scope", "rows"), [("atomic", "0"), ("nullcontext", "1")])
def test_django_connection_stays_usable(place, scope, rows, start, postgres_url):
    child = start(f"""
        import django, psycopg
        from concurrent.futures import ThreadPoolExecutor
        from contextlib import nullcontext, suppress
        from django.conf import settings
        from django.db import connection
        from django.db.transaction import atomic

        options = psycopg.conninfo.conninfo_to_dict({postgres_url!r})
        database = dict(NAME=options.pop("dbname"), OPTIONS=options)
        database["ENGINE"] = "django.db.backends.postgresql"
        settings.configure(DATABASES=dict(default=database))
        django.setup()

        def main():
            cursor = connection.cursor()
            cursor.execute("CREATE TEMPORARY TABLE steps (number int)")
            with suppress(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held, {scope}():
                cursor.execute("INSERT INTO steps VALUES (1)")
                threading.Thread(target=lose, args=[held]).start()
                while True:
                    cursor.execute("SELECT pg_sleep(%s)", [LONG if is_main else 0.2])
            cursor.execute("SELECT count(*) FROM steps")
            say(*cursor.fetchone())

        is_main = {place == "main thread"}
        main() if is_main else ThreadPoolExecutor().submit(main).result()
    """)
    assert child.finish() == [rows]


def test_pymysql_connection_stays_usable(start):
    source = """
        import pymysql
        from concurrent.futures import ThreadPoolExecutor
        from contextlib import suppress
        from interrupts import lock, lose_soon

        def main():
            cursor = pymysql.connect(host="127.0.0.1", port={port}, user="root").cursor()
            with suppress(redlatch.LockLost), lock() as held:
                lose_soon(held)
                while True:
                    cursor.execute("SELECT SLEEP(0.2)")
            cursor.execute("SELECT 'usable'")
            say(*cursor.fetchone())

        main()
        ThreadPoolExecutor().submit(main).result()
    """
    with golang.start_store("mysql") as url:
        assert start(source.format(port=urlsplit(url).port)).finish() == ["usable"] * 2


# Each defines query, which returns its argument through a connection or a pool of one.
CLIENTS = {
    "redis-py": """
        import redis
        client = redis.Redis.from_url(REDIS_URL)
        query = lambda number: int(client.echo(number))
    """,
    "psycopg": """
        import psycopg
        connection = psycopg.connect(POSTGRES_URL, autocommit=True)
        query = lambda number: connection.execute("SELECT %s", [number]).fetchone()[0]
    """,
    "SQLAlchemy": """
        import psycopg, sqlalchemy
        connect = lambda: psycopg.connect(POSTGRES_URL)
        options = dict(creator=connect, pool_size=1, max_overflow=0)
        engine = sqlalchemy.create_engine("postgresql+psycopg://", **options)
        def query(number):
            with engine.connect() as connection:
                return connection.scalar(sqlalchemy.select(sqlalchemy.literal(number)))
    """,
}


@pytest.mark.parametrize("client", CLIENTS)
def test_busy_client_stays_usable(client, start, postgres_url, redis_url):
    child = start(f"""
        import random
        from concurrent.futures import ThreadPoolExecutor
        from contextlib import suppress
        from interrupts import lock, lose
        redlatch._stopping._interrupt.INTERVAL = redlatch._stopping._stopper.INTERVAL

        REDIS_URL, POSTGRES_URL = {redis_url!r}, {postgres_url!r}
        {CLIENTS[client]}
        def trials():
            for number in range(1, 301):
                with suppress(redlatch.LockLost), lock() as held:
                    threading.Timer(random.uniform(0, 0.004), lose, [held]).start()
                    while True:
                        query(0)
                assert query(number) == number
            return "usable"

        say(trials(), ThreadPoolExecutor().submit(trials).result())
    """)
    assert child.finish() == ["usable usable"]
