"""Fixtures and helpers for the tests of redlatch.redis_py."""

import gc
import json

import pytest
import redis

from redlatch import _redis_lock
from support import command


@pytest.fixture(autouse=True)
def fresh_state():
    """Stop the test's agents, and let the next test see the same warnings."""
    yield
    _redis_lock._server.cache_clear()
    _redis_lock._bindings.clear()
    _redis_lock._warned.clear()


@pytest.fixture
def old(redis_url):
    """The client of a worker that is not converted."""
    with redis.Redis.from_url(redis_url) as client:
        yield client


@pytest.fixture
def no_gc():
    """Show that a test does not depend on the cycle collector."""
    gc.disable()
    yield
    gc.enable()


def who(url, name, prefix=""):
    """Return the status of a lock, as the manual finds it."""
    return json.loads(command("who", "--json", "--store", f"{url}?prefix={prefix}", name))


def fallbacks(caplog):
    """Return the warnings about redis-py's own lock."""
    return [message for message in caplog.messages if "redis-py's own Lock" in message]
