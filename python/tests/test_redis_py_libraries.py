"""The manual's line converts the locks inside django-redis, RedBeat and dogpile.cache."""

# ruff: noqa: F811

import os

import pytest
import redis.lock

import pages
from adopted import old, who  # noqa: F401
from redlatch.redis_py import adopt
from support import LONG, until

_BEAT = """
import types, celery
from redbeat.schedulers import RedBeatScheduler, acquire_distributed_beat_lock
app = celery.Celery(broker="memory://")
app.conf.update(
    redbeat_redis_url={url!r}, redbeat_key_prefix={name!r}, redbeat_lock_timeout=LONG
)
scheduler = RedBeatScheduler(app, lazy=True)
acquire_distributed_beat_lock(types.SimpleNamespace(scheduler=scheduler))
for _ in range(3):
    scheduler.tick()
say(scheduler.lock.fence)
input()
scheduler.close()
"""

_DJANGO_REDIS = """
from django.conf import settings
backend = dict(BACKEND="django_redis.cache.RedisCache", LOCATION={url!r}, KEY_PREFIX="shop")
settings.configure(CACHES=dict(default=backend))
from django.core.cache import cache
with cache.lock({name!r}, timeout=LONG) as lock:
    say(cache.make_key({name!r}), lock.fence)
    input()
"""

_DOGPILE = """
from dogpile.cache import make_region
arguments = dict(url={url!r}, distributed_lock=True, thread_local_lock=False, lock_timeout=LONG)
region = make_region().configure("dogpile.cache.redis", arguments=arguments)
region.get_or_create({name!r}, lambda: say("loading") or input())
"""


@pytest.fixture
def converted(start, redis_url, name):
    """A function that starts a program after the manual's line."""
    line = pages.example("docs/python/redis-py.md", "adopt(redis.Redis")
    line = line.replace("ttl=30", f"ttl={LONG}")  # an expiry must not pass for a release

    def start_converted(program, renew="with"):
        adoption = line.replace('"with"', repr(renew))
        return start(adoption + program.format(url=redis_url, name=name))

    return start_converted


def test_redbeat_standby_takes_over_from_a_killed_scheduler(converted, old, name, redis_url):
    key = f"{name}:lock"
    active = converted(_BEAT, renew=True)
    fence = int(active.read())
    assert old.ttl(key) <= LONG  # RedBeat's own script extends it, so ticks do not add up
    standby = converted(_BEAT, renew=True)
    until(lambda: who(redis_url, key).get("waiters"))
    active.kill()
    assert int(standby.read()) > fence
    standby.proceed()
    standby.finish()
    assert not old.exists(key)


def test_django_redis(converted, old, name, redis_url):
    child = converted(_DJANGO_REDIS)
    key, fence = child.read().split()
    assert key == f"shop:1:{name}"
    assert who(redis_url, key)["holders"][0]["fence"] == int(fence)
    assert not old.lock(key).acquire(blocking=False)
    child.proceed()
    child.finish()
    assert not old.exists(key)


def test_dogpile_cache(converted, old, name):
    child = converted(_DOGPILE, renew=True)
    assert child.read() == "loading" and old.exists(f"_lock{name}")
    child.kill()
    until(lambda: not old.exists(f"_lock{name}"))


@pytest.mark.parametrize("bypass", ["lock_class", "constructor"])
def test_lock_that_bypasses_the_line_has_no_fence(old, name, redis_url, bypass):
    client = adopt(old, renew="with")
    if bypass == "lock_class":
        lock = client.lock(name, lock_class=redis.lock.Lock)
    else:
        lock = redis.lock.Lock(client, name)
    with lock:
        [holder] = who(redis_url, name)["holders"]
        assert not holder.get("fence") and not holder.get("pid")
    with client.lock(name) as lock:
        [holder] = who(redis_url, name)["holders"]
        assert (holder["fence"], holder["pid"]) == (lock.fence, os.getpid())
