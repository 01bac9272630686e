"""A Celery task whose soft time limit arrives during the last native operation of its block."""

import ctypes
import os
import signal

import celery
import redis

import redlatch
from redlatch.redis_py import adopt

LONG = 3600
URL = os.environ["CELERY_BROKER_URL"]

app = celery.Celery()
mutex = redlatch.mutex("mutex", ttl=LONG)
client = adopt(redis.Redis.from_url(URL), renew="with")

BLOCKS = {
    "lock": lambda: redlatch.lock("lock", ttl=LONG),
    "lock_all": lambda: redlatch.lock_all(["lock_all", "other"], ttl=LONG),
    "once": lambda: redlatch.once("once", every=LONG, ttl=LONG),
    "mutex": lambda: mutex,
    "redis_py": lambda: client.lock("redis_py", timeout=LONG),
}


@app.task
def succeed(kind):
    with BLOCKS[kind]():
        return os.getpid()


@app.task(soft_time_limit=1)
def overrun(kind):
    # sigsuspend unblocks Celery's signal and waits for it, without running its handler.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    empty_mask = bytes(128)
    waits = map(ctypes.CDLL(None).sigsuspend, [empty_mask])
    with BLOCKS[kind]():
        [_] = waits
