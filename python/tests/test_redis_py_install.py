"""A Django and Celery application for django-redis's lock runs from a wheel, with one more line."""

import os
import signal
import sys
import time
from contextlib import ExitStack

import celery
import pytest
import redis

import pages
from deployment import SHORT, deploy
from recipes import running
from support import LONG, until
from test_install import install, wheel  # noqa: F401

pytestmark = pytest.mark.install

ADDED_LINE = pages.example("docs/python/redis-py.md", "adopt(redis.Redis,")

SETTINGS = """
import os
SECRET_KEY = "test"
CELERY_BROKER_URL = os.environ["REDIS_URL"]
CACHES = {"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": CELERY_BROKER_URL}}
"""

TASKS = """
import os, time
from celery import Celery
from django.core.cache import cache
from django_redis import get_redis_connection

app = Celery()
app.config_from_object("django.conf:settings", namespace="CELERY")

@app.task
def count():
    with cache.lock("counter", timeout=3600):
        value = cache.get("count", 0)
        time.sleep(0.01)
        cache.set("count", value + 1, None)
    get_redis_connection().rpush("counted", os.getcwd())

@app.task
def report(timeout):
    server = get_redis_connection()
    with cache.lock("report", timeout=timeout):
        server.rpush("started", os.getpid())
        while not server.lpop("finish"):
            time.sleep(0.01)
    server.rpush("finished", 1)
"""

WORKER = "-m celery --app tasks --workdir {} worker -c 2 -Q {} --without-mingle --without-gossip"


@pytest.fixture(autouse=True)
def installed_wheel(environment, wheel, monkeypatch, tmp_path):  # noqa: F811
    """Make child processes import the package from the wheel."""
    install(sys.executable, "--no-index", "--target", tmp_path / "site", wheel)
    monkeypatch.delenv("REDLATCH_BIN")  # only the wheel's copy of the package finds the command
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))


def test_rolling_deployment(private_redis_url, monkeypatch, tmp_path):
    monkeypatch.setenv("REDIS_URL", private_redis_url)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    for version, line in ("old", ""), ("new", ADDED_LINE):
        (tmp_path / version).mkdir()
        (tmp_path / version / "settings.py").write_text(SETTINGS + line)
        (tmp_path / version / "tasks.py").write_text(TASKS)

    with ExitStack() as stack:
        server = stack.enter_context(redis.Redis.from_url(private_redis_url))
        app = stack.enter_context(celery.Celery(broker=private_redis_url, set_as_current=False))
        for version in "old", "new":
            command = f"{sys.executable} {WORKER.format(tmp_path / version, version)}"
            stack.enter_context(running(command))

        def count(times):
            for queue in ["old", "new"] * times:
                app.send_task("tasks.count", queue=queue)

        def start_report(timeout):
            app.send_task("tasks.report", [timeout], queue="new")
            until(lambda: server.exists("started"))
            return int(server.lpop("started"))

        count(1)
        until(lambda: server.llen("counted") == 2)  # both versions are running
        count(40)
        until(lambda: server.llen("counted") == 82)
        assert server.get(":1:count") == b"82"  # an overlap would lose an increment

        start_report(timeout=15)
        token, expiry = server.get(":1:report"), time.monotonic() + 15
        until(lambda: time.monotonic() > expiry + 1)
        assert server.get(":1:report") == token
        server.rpush("finish", 1)
        until(lambda: server.exists("finished"))

        os.kill(start_report(timeout=LONG), signal.SIGKILL)
        until(lambda: not server.exists(":1:report"))


def run_through_faults(directory, added_line):
    """Return the overlapping locks, the jobs that lost theirs, and the jobs without a fence."""
    with deploy(directory, added_line) as deployment:
        deployment.warm_up()
        deployment.fail_over()
        deployment.pause_writes()
        deployment.fail_jobs()
        deployment.kill_workers(timeout=LONG if added_line else SHORT)  # redis-py's must expire
        journal = deployment.journal
        return (
            journal.lrange("overlaps", 0, -1),
            journal.smembers("lost"),
            journal.smembers("unconverted"),
        )


@pytest.mark.proof
@pytest.mark.timeout(900)
def test_faults_with_the_line(tmp_path):
    assert run_through_faults(tmp_path / "app", ADDED_LINE) == ([], set(), set())


@pytest.mark.proof
@pytest.mark.timeout(900)
def test_faults_without_the_line(tmp_path):
    overlaps, lost, unconverted = run_through_faults(tmp_path / "app", "")
    assert overlaps and lost and unconverted  # so the application detects all three
