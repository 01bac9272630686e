"""Runs the recipe for one run in progress and one queued, on Celery."""

import os
import runpy
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

import pages
import recipes
import redlatch
import shop
from recipes import running
from support import until

CATALOG = 7

# By default, Celery takes 10 to 15 s to redeliver the task of a killed worker.
SETTINGS = """
from celery.concurrency.asynpool import AsynPool

AsynPool.timers = property(lambda pool: {{pool.maintain_pool: 0.1}})
app.conf.update(task_default_queue={queue!r}, worker_lost_wait=0.1)
"""

# It stops inside the request, before the broker has the task.
STALLED_REQUEST = f"""
import search, shop
search.reindex.delay = lambda catalog_id: shop.record("enqueuing")
search.request_reindex({CATALOG})
"""

WORKER = "celery --app tasks worker --include search -c 2 --without-mingle --without-gossip"


@pytest.fixture
def search(project, monkeypatch, name, redis_url):
    """The names of the recipe's module, with a private queue."""
    monkeypatch.setenv("CELERY_BROKER_URL", redis_url)
    monkeypatch.syspath_prepend(Path.cwd())
    recipes.append("tasks.py", SETTINGS.format(queue=name))
    recipes.write("search.py", pages.recipe("reindexing.py"))
    recipes.append("search.py", "reindex.retry_backoff = False; reindex.default_retry_delay = 0")
    yield runpy.run_path("search.py", run_name="search")
    sys.modules.pop("tasks").app.close()


@pytest.fixture
def queued(name, redis_url):
    """A function that returns the number of tasks in the broker."""
    with redis.Redis.from_url(redis_url) as broker:
        yield lambda: broker.llen(name)


def change(search, version):
    Path(f"catalog-{CATALOG}").write_text(version)
    search["request_reindex"](CATALOG)


def wait_for_index(version):
    index = Path(f"index-{CATALOG}")
    until(lambda: index.exists() and index.read_text() == version)


def test_last_change_is_indexed_despite_faults(search):
    with running(WORKER):
        with shop.blocked("reindex"):
            change(search, "first")
            until(lambda: shop.recorded("reindex"))
            for version in range(20):
                change(search, f"burst {version}")
        wait_for_index("burst 19")
        assert len(shop.recorded("reindex")) == 2

        with shop.blocked("reindex"):
            change(search, "killed while running")
            until(lambda: len(shop.recorded("reindex")) == 3)
            os.kill(shop.recorded("reindex")[-1], signal.SIGKILL)
        wait_for_index("killed while running")

        with redlatch.lock(f"reindex/{CATALOG}"):
            change(search, "before the kill")
            until(lambda: redlatch.who(f"reindex/{CATALOG}").waiters)
            [waiter] = redlatch.who(f"reindex/{CATALOG}").waiters
            os.kill(waiter.pid, signal.SIGKILL)
            change(search, "killed while queued")
        wait_for_index("killed while queued")

        Path("reindex.failure").touch()
        change(search, "failed once")
        wait_for_index("failed once")


@pytest.mark.parametrize("store", ["redis", "files"])
def test_concurrent_requests_queue_one_task(search, queued, store, tmp_path):
    if store == "files":
        redlatch.configure(f"file:{tmp_path}/locks")
    Path(f"catalog-{CATALOG}").write_text("first")
    for tasks in 1, 2:
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(search["request_reindex"], [CATALOG] * 8))
        assert queued() == tasks
        search["reindex"](CATALOG)


def test_failed_enqueue_does_not_suppress_the_next_request(search, queued, monkeypatch):
    def fail(catalog_id):
        raise ConnectionError("the broker is down")

    with monkeypatch.context() as patch, pytest.raises(ConnectionError):
        patch.setattr(search["reindex"], "delay", fail)
        change(search, "first")
    change(search, "second")
    assert queued() == 1


def test_killed_request_does_not_suppress_a_concurrent_one(search, queued):
    recipes.write("stalled.py", STALLED_REQUEST)
    with ThreadPoolExecutor() as pool:
        with shop.blocked("enqueuing"), running("python stalled.py") as stalled:
            until(lambda: shop.recorded("enqueuing"))
            concurrent = pool.submit(change, search, "second")
            until(lambda: redlatch.who(f"reindex/{CATALOG}/enqueue").waiters)
            stalled.kill()
        concurrent.result()
    assert queued() == 1
