"""Runs the recipes for web servers, task queues and processes on the real frameworks."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import celery
import pytest
import redis
import rq

import recipes
import redlatch
import shop
from recipes import running, serving

ORDER = 42
UPDATES = 24

pytestmark = pytest.mark.usefixtures("project")


def post(port):
    return recipes.request(port, "POST", f"/orders/{ORDER}")[0]


def post_concurrently(port):
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(post, [port] * UPDATES))


@pytest.mark.parametrize("worker", ["sync", "gthread --threads 4", "gevent"])
def test_gunicorn_preload(worker):
    options = f"--preload --workers 2 --worker-class {worker} --no-control-socket"
    with serving(f"gunicorn {options} --bind fd://{{fd}} wsgi:app") as port:
        assert post_concurrently(port) == [200] * UPDATES
    assert shop.recorded("migration")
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
    assert shop.recorded("migration")
    shop.assert_serialized(ORDER, UPDATES)
    assert len(shop.recorded("report")) == 1


def test_rq(monkeypatch, name, redis_url):
    monkeypatch.setenv("QUEUE_URL", redis_url)
    monkeypatch.setenv("LOCKS_URL", redis_url)
    monkeypatch.setenv("REDLATCH_URL", "invalid:")  # jobs must inherit the worker's settings
    worker = f"{recipes.shell_command('rq worker')} --burst {name}"
    updates = 6  # each one forks and starts an agent
    with redis.Redis.from_url(redis_url) as server:
        for _ in range(updates):
            rq.Queue(name, connection=server).enqueue("jobs.update_order", ORDER)
    with running(worker) as first, running(worker) as second:
        assert (first.wait(), second.wait()) == (0, 0)
    shop.assert_serialized(ORDER, updates)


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
