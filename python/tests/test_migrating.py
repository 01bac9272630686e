"""Tests docs/migrating.md with redis-py's lock beside ours, on one Redis server.

Each row of the Python table has a test that subjects both libraries to the same event.
verify/docs/migrating_test.go has the tests for the Go table.
"""

import inspect
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.backoff import NoBackoff
from redis.exceptions import LockError, LockNotOwnedError
from redis.retry import Retry

import pages
import redlatch
from golang import REPOSITORY
from stalls import retry_if_stalled
from support import LONG, until

PAGE = "docs/migrating.md"
SHORT = 1  # seconds; a lease that the test waits out
ROW_TESTS = {}


def row(task):
    """Register the test for the row whose first cell is task."""
    return lambda test: ROW_TESTS.setdefault(task, test)


@pytest.fixture
def url(redis_url):
    return redis_url + "?prefix="


@pytest.fixture
def locks(url):
    with redlatch.Client(url, gaps=True) as locks:
        yield locks


@pytest.fixture
def r(redis_url):
    with redis.Redis.from_url(redis_url, socket_timeout=None) as r:
        yield r


@pytest.fixture(params=["redis-py", "redlatch"])
def busy(request, r, url, name):
    """The name of a lock that another worker holds, with either library."""
    with redlatch.Client(url) as other:
        old = request.param == "redis-py"
        with r.lock(name, timeout=LONG) if old else other.lock(name, ttl=LONG):
            yield name


def acquired(r, name, timeout=LONG):
    """Wait for redis-py's lock, and return it."""
    lock = r.lock(name, timeout=timeout, sleep=0.01)
    assert lock.acquire()
    return lock


def take_over(r, name):
    """Delete the key, as a restarting worker might, and let another worker acquire the lock."""
    r.delete(name)
    acquired(r, name)


def error_of(call):
    try:
        call()
    except redlatch.LockError as error:
        return error


def test_every_row_has_a_test_that_uses_its_names():
    text = (REPOSITORY / PAGE).read_text(encoding="utf-8")
    [section] = re.findall(r"(?s)\n## From redis-py\n.*?\n## ", text)
    rows = dict(re.findall(r"(?m)^\| (.+?) \|(.*)$", section))
    del rows["task"]
    assert rows.keys() == ROW_TESTS.keys()
    for task, cells in rows.items():
        code = " ".join(re.findall("`(.+?)`", cells))
        used = re.findall(r"\w+", inspect.getsource(ROW_TESTS[task]))
        assert set(re.findall(r"[A-Za-z]\w*", code)) <= set(used), task


@row("lock without `with`")
def test_acquire_and_release(r, locks, name):
    lock = r.lock(name, timeout=LONG)
    assert lock.acquire()
    lock.release()
    held = locks.acquire(name, ttl=LONG, wait=0)
    assert not lock.acquire(blocking=False)
    held.release()
    assert lock.acquire(blocking=False)


@row("try once")
def test_try_once(r, locks, busy):
    assert not r.lock(busy).acquire(blocking=False)
    with pytest.raises(redlatch.LockHeld):
        locks.acquire(busy, wait=0)


@row("limit the wait")
def test_limited_wait(r, locks, busy):
    assert not r.lock(busy, blocking_timeout=0.1).acquire()
    started = time.monotonic()

    def gets_response():
        # A wait that ends before the server's first response may raise Unavailable.
        with pytest.raises((redlatch.LockHeld, redlatch.Unavailable)) as caught:
            locks.acquire(busy, wait=0.1)
        return isinstance(caught.value, redlatch.LockHeld)

    until(gets_response)
    assert time.monotonic() - started >= 0.1


@row("keep the lock during long work")
def test_long_work(r, locks, name):
    lock = acquired(r, name)
    for renew in lock.reacquire, lambda: lock.extend(LONG):
        r.expire(name, LONG // 4)
        renew()
        assert r.ttl(name) > LONG / 2
    lock.release()

    def work():
        with locks.lock(name, ttl=2 * SHORT):
            time.sleep(2.5 * SHORT)

    retry_if_stalled(0.1, lambda: error_of(work) is None)  # a few stalls can end so short a lease


@row("confirm that Redis still has the lock")
def test_deleted_key(r, locks, name):
    lock = acquired(r, name)
    take_over(r, name)
    assert not lock.owned()
    for confirm in lock.reacquire, lambda: lock.extend(1):
        with pytest.raises(LockNotOwnedError):
            confirm()
    r.delete(name)

    held = locks.acquire(name, ttl=LONG)
    held.renew()
    take_over(r, name)
    held.check()  # the reason for the guide's warning
    with pytest.raises(redlatch.LockLost):
        held.renew()


@row("free the lock of a crashed worker")
def test_killed_worker(r, redis_url, url, name, start):
    def kill_after(statement):
        worker = start(f"import redis; {statement}; say('held'); input()")
        assert worker.read() == "held"
        lease = r.ttl(name)
        worker.kill()
        worker.wait()
        return lease

    kill_after(f"redis.from_url({redis_url!r}).lock({name!r}, timeout={LONG}).acquire()")
    assert r.ttl(name) > LONG / 2
    r.delete(name)

    # The lease applies if the agent dies too. The worker's death alone frees even a long one.
    for options, longest in ("", 30), (f"ttl={LONG}", LONG):
        assert kill_after(f"h = redlatch.Client({url!r}).acquire({name!r}, {options})") <= longest
        acquired(r, name).release()


@row("limit a worker's total time")
def test_hung_worker(r, locks, name):
    acquired(r, name, timeout=SHORT / 10)
    held = locks.acquire(name, ttl=LONG, max_hold=SHORT)
    acquired(r, name)
    with pytest.raises(redlatch.LockLost):
        held.check()


@row("limit a worker that makes no progress")
def test_worker_without_progress(r, locks, name):
    lock = acquired(r, name, timeout=LONG)
    r.expire(name, LONG // 4)
    lock.reacquire()
    assert r.ttl(name) > LONG / 2
    lock.timeout = SHORT / 10
    lock.reacquire()  # its last step

    with locks.lock(name, ttl=LONG, auto_renew=False) as held:
        r.expire(name, LONG // 4)
        held.renew()
        assert r.ttl(name) > LONG / 2
    held = locks.acquire(name, ttl=2 * SHORT, auto_renew=False)
    acquired(r, name)
    with pytest.raises(redlatch.LockLost):
        held.renew()


@row("throttle: admit one caller per period")
def test_throttle(r, url, name):
    def old_worker():
        return r.lock(name, timeout=600).acquire(blocking=False)

    def new_worker():
        with redlatch.Client(url) as locks:  # closing releases locks, as an exit does
            return locks.mark(name, every=600)

    for first in old_worker, new_worker:
        assert [first(), old_worker(), new_worker()] == [True, False, False]
        assert 300 < r.ttl(name) <= 600
        r.delete(name)


@row("release in another process")
def test_release_in_another_process(r, url, locks, name):
    assert r.lock(name, timeout=600).acquire(token="secret")
    r.lock(name).do_release("secret")

    with redlatch.Client(url) as sender:
        held = sender.acquire(name, wait=0)
        token = held.detach(ttl=600)
    assert 300 < r.ttl(name) <= 600
    with locks.resume(name, token):
        assert r.lock(name).locked()
    assert not r.lock(name).locked()


@row("ask whether anyone holds the lock")
def test_inspect(r, locks, busy):
    assert r.lock(busy).locked() and locks.who(busy).holders
    name = busy + "-free"
    assert not r.lock(name).locked() and not locks.who(name).holders


@row("detect contention")
def test_contention(r, locks, busy):
    lock = r.lock(busy, blocking=False)
    assert lock.acquire() is False
    with pytest.raises(LockError), lock:
        pass
    with pytest.raises(redlatch.LockHeld):
        locks.acquire(busy, wait=0)
    with pytest.raises(redlatch.LockHeld) as refusal, locks.lock(busy, wait=0):
        pass
    assert not isinstance(refusal.value, LockError)


@row("detect a loss")
def test_loss(r, locks, name):
    with pytest.raises(LockNotOwnedError), r.lock(name, timeout=LONG):
        take_over(r, name)
    r.delete(name)
    with pytest.raises(redlatch.LockLost), locks.lock(name, ttl=LONG):
        take_over(r, name)


@row("detect an outage")
def test_outage(restartable_redis, name):
    url = restartable_redis.url
    restartable_redis.stop()
    with pytest.raises(redis.ConnectionError):
        redis.from_url(url, retry=Retry(NoBackoff(), 0)).lock(name).acquire(blocking=False)
    with redlatch.Client(url) as locks, pytest.raises(redlatch.Unavailable) as outage:
        locks.acquire(name, wait=0)
    assert isinstance(outage.value, redlatch.LockError)
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(redis.TimeoutError):
        client = redis.Redis(
            *silent.getsockname(), socket_timeout=0.01, retry=Retry(NoBackoff(), 0)
        )
        client.lock(name).acquire(blocking=False)


def test_waiters_of_both_libraries_acquire(r, locks, name):
    held = locks.acquire(name, ttl=LONG)
    with ThreadPoolExecutor() as pool:
        old = pool.submit(lambda: acquired(r, name).release())
        new = pool.submit(lambda: locks.acquire(name, ttl=LONG).release())
        until(lambda: locks.who(name).waiters)
        assert not old.done() and not new.done()
        held.release()
        old.result(), new.result()


def test_example_for_django_redis(redis_url, name, start):
    location = redis_url + "/1"
    default = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": location, "KEY_PREFIX": name}
    worker = start(f"""
        from django.conf import settings
        settings.configure(CACHES={{"default": {default!r}}})

        def send_report():
            say(cache.lock("report", timeout=LONG).acquire(blocking=False))

        exec({pages.example(PAGE, "make_key")!r})
        with locks.lock("report"):  # without the prefix
            send_report()
    """)
    assert worker.finish() == ["False", "True"]


@pytest.mark.parametrize(
    "key", ["crawl:https://example.com/a", "/srv/a", "find|shoes ", "My\u00a0Site", "x" * 201]
)
def test_rejected_names(r, locks, key):
    with r.lock(key, timeout=LONG):
        with pytest.raises(ValueError):
            locks.acquire(key, wait=0)
        locks.acquire(redlatch.escape(key), wait=0).release()  # a second holder


@pytest.mark.parametrize("page_url", ["https://example.com/a", "plain"])
def test_example_with_both_locks(r, locks, page_url):
    def crawl(url):
        assert not r.lock(url).acquire(blocking=False)
        holders.extend(locks.who("crawl/" + redlatch.escape(url)).holders)

    holders = []
    scope = {"r": r, "locks": locks, "redlatch": redlatch, "url": page_url, "crawl": crawl}
    exec(pages.example(PAGE, "crawl("), scope)
    assert len(holders) == 1
