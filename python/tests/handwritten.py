"""Locks in the style of Redis tutorials, and a worker that reports overlaps. See test_switching."""

import random
import threading
import time
import uuid
from contextlib import contextmanager, suppress

import redlatch
from support import LONG

_POLL_DELAY = 0.01
_IF_OWNED = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call({}) end"
_RELEASE = _IF_OWNED.format("'DEL', KEYS[1]")
_EXTEND = _IF_OWNED.format("'EXPIRE', KEYS[1], ARGV[2]")


@contextmanager
def token_lock(r, key):
    token = uuid.uuid4().hex
    while not r.set(key, token, nx=True, px=LONG * 1000):
        time.sleep(_POLL_DELAY)
    try:
        yield token
    finally:
        r.eval(_RELEASE, 1, key, token)


@contextmanager
def watchdog_lock(r, key):
    def renew():
        while not released.wait(0.001):
            r.eval(_EXTEND, 1, key, token, LONG)

    released = threading.Event()
    with token_lock(r, key) as token:
        threading.Thread(target=renew).start()
        try:
            yield
        finally:
            released.set()


@contextmanager
def majority_lock(servers, key):
    def try_acquire():
        grants = [r for r in servers if r.set(key, token, nx=True, px=LONG * 1000)]
        return len(grants) > len(servers) / 2

    def release():
        for r in servers:
            r.eval(_RELEASE, 1, key, token)

    token = uuid.uuid4().hex
    while not try_acquire():
        release()
        time.sleep(random.uniform(0, 2 * _POLL_DELAY))
    try:
        yield
    finally:
        release()


class Worker:
    """Records its work in the database witness, which no lock uses."""

    def __init__(self, witness, name):
        self._witness = witness
        self._name = name

    def repeat(self, step):
        """Call step until the test stops this worker."""
        while not self._witness.sismember("stopped", self._name):
            with suppress(redlatch.LockHeld):
                step()
            time.sleep(_POLL_DELAY)

    def work(self):
        """Do work that needs the lock."""
        if self._witness.incr("holders") > 1:
            self._witness.incr("overlaps")
        time.sleep(_POLL_DELAY)
        self._witness.decr("holders")
        self.count_turn()

    def count_turn(self):
        self._witness.hincrby("turns", self._name)

    def deliveries(self):
        """Return a new event, and an event that any worker has received before."""
        newest = self._witness.incr("events")
        return newest, random.randint(1, newest)

    def handle(self, event):
        """Do work that must not be repeated."""
        if not self._witness.sadd("handled", event):
            self._witness.incr("overlaps")
        self.count_turn()
