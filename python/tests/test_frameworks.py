"""Runs the recipes in docs/python.md on the real frameworks."""

import contextlib
import http.client
import os
import shutil
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import celery
import pytest

import pages
import redlatch
import shop

ORDER = 42
UPDATES = 24


@pytest.fixture(autouse=True)
def project(environment, monkeypatch, name, redis_url, tmp_path):
    """Write the recipes to the working directory, and lock in a private namespace on Redis."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDLATCH_URL", redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", name)
    shutil.copy(shop.__file__, tmp_path)
    for file in ("tasks.py", "api.py", "wsgi.py", "batch.py", "test_batch.py"):
        Path(file).write_text(pages.example("docs/python.md", f"# {file}\n"))


@contextlib.contextmanager
def running(command, pass_fds=()):
    """Run a module, and kill it with all its workers afterwards."""
    args = [sys.executable, "-m", *command.split()]
    with subprocess.Popen(args, pass_fds=pass_fds, start_new_session=True) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def serving(command):
    """Run a web server on descriptor {fd} and yield its port. Requests queue until it is ready."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd, port = listener.fileno(), listener.getsockname()[1]
        with running(command.format(fd=fd), pass_fds=[fd]):
            listener.close()  # so that requests fail if the server exits
            yield port


def post(port):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("POST", f"/orders/{ORDER}")
        return connection.getresponse().status


def post_concurrently(port):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(post, [port] * UPDATES))


@pytest.mark.parametrize("worker", ["sync", "gthread --threads 4", "gevent"])
def test_gunicorn_preload(worker):
    options = f"--preload --workers 2 --worker-class {worker} --no-control-socket"
    with serving(f"gunicorn {options} --bind fd://{{fd}} wsgi:app") as port:
        assert post_concurrently(port) == [200] * UPDATES
    assert Path("migrated").exists()
    shop.assert_serialized(ORDER, UPDATES)


def test_fastapi():
    with serving("uvicorn --fd {fd} api:app") as port, redlatch.Client() as other:
        with other.lock(f"orders/{ORDER}"):
            assert post(port) == 409
        assert post(port) == 200
        statuses = post_concurrently(port)
    assert set(statuses) <= {200, 409}
    shop.assert_serialized(ORDER, 1 + statuses.count(200))


@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_celery(pool, monkeypatch, name, redis_url):
    monkeypatch.setenv("CELERY_BROKER_URL", redis_url)
    monkeypatch.setenv("CELERY_RESULT_BACKEND", redis_url)
    # Importing wsgi acquires a lock before the pool forks.
    worker = (
        f"celery --app tasks worker --include wsgi --pool {pool} --concurrency 3 --queues {name} "
        "--prefetch-multiplier 0 --without-mingle --without-gossip"
    )
    tasks = [("tasks.update_order", [ORDER])] * UPDATES + [("tasks.send_report", ["monday"])] * 3

    def assert_running():
        assert process.poll() is None

    with running(worker) as process, celery.Celery(set_as_current=False) as app:
        for result in [app.send_task(task, args, queue=name) for task, args in tasks]:
            result.get(on_interval=assert_running)
    assert Path("migrated").exists()
    shop.assert_serialized(ORDER, UPDATES)
    assert Path("reports").read_text() == "sent\n"


@pytest.mark.parametrize("method", ["fork", "forkserver", "spawn"])
def test_multiprocessing(method):
    program = (
        f"import batch, multiprocessing; multiprocessing.set_start_method({method!r}); "
        f"batch.update_orders([{ORDER}] * {UPDATES})"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
    shop.assert_serialized(ORDER, UPDATES)


def test_unit_test_recipe_ignores_the_configured_store(monkeypatch):
    monkeypatch.setenv("REDLATCH_URL", "invalid:")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "--basetemp=tmp"], stdout=subprocess.PIPE, text=True
    )
    assert result.returncode == 0, result.stdout
