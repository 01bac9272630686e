"""A block that a signal interrupts releases its lock, and no block releases its lock early."""

import contextlib
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest

import redlatch
from recipes import running
from support import LONG, assert_released, until

PROGRAMS = Path(__file__).parent / "blocks"
ROOT = Path(__file__).parents[2]


def test_lock_is_held_exactly_until_its_block_ends():
    assert subprocess.call([sys.executable, PROGRAMS / "wrappers.py"]) == 0


@pytest.mark.proof
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("version", ["3.14", "3.14t", "3.15"])
def test_wrappers_on_each_python(version, monkeypatch, private_redis_url, tmp_path):
    def run(*args):
        assert subprocess.call(args, cwd=tmp_path) == 0

    python = subprocess.check_output([ROOT / ".ci/python", "path", version], text=True).strip()
    shutil.copytree(PROGRAMS, tmp_path, dirs_exist_ok=True)
    run(python, "-m", "venv", "environment")
    python = tmp_path / "environment/bin/python"
    run(python, "-m", "pip", "install", "-q", "--no-compile", "--no-deps", "-r", "requirements.txt")
    monkeypatch.setenv("CFLAGS", "-O0")
    run(python.with_name("cythonize"), "--inplace", "--quiet", "compiled.pyx")
    monkeypatch.setenv("PYTHONPATH", str(Path(redlatch.__file__).parents[1]))
    if version.endswith("t"):
        monkeypatch.setenv("PYTHON_GIL", "0")  # otherwise an extension module can enable it
    program = "wrappers.py", private_redis_url, "greenlets", "cython"
    run(python, *program)
    run(python, "-m", "coverage", "run", "--branch", *program, "coverage")


@pytest.fixture
def converted(redis_url):
    import redis

    from redlatch.redis_py import adopt

    with redis.Redis.from_url(redis_url) as client:
        yield adopt(client, renew="with")


@pytest.mark.unix
def test_interrupted_redis_py_block_releases(start, name, redis_url):
    child = start(f"""
        import _thread, redis, redlatch.redis_py
        signal.signal(signal.SIGINT, signal.default_int_handler)
        client = redlatch.redis_py.adopt(redis.Redis.from_url({redis_url!r}), renew="with")
        lock = client.lock({name!r}, timeout=LONG, blocking_timeout=60)
        signals = map(_thread.interrupt_main, [signal.SIGINT])
        try:
            with lock:
                [_] = signals
        except KeyboardInterrupt:
            with lock:
                say(lock.owned())
    """)
    assert child.finish() == ["True"]


@pytest.mark.unix
def test_exit_of_another_thread_spares_a_redis_py_lock(converted, name):
    lock = converted.lock(name, timeout=LONG)
    saved = [lock.__exit__]
    lock.__enter__()
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(lambda: saved.pop()(None, None, None)).exception()
    assert not converted.lock(name).acquire(blocking_timeout=0.05)
    lock.__exit__(None, None, None)


@pytest.mark.proof
def test_celery_time_limit_frees_the_lock(monkeypatch, private_redis_url):
    import celery
    from celery.exceptions import SoftTimeLimitExceeded

    monkeypatch.setenv("CELERY_BROKER_URL", private_redis_url)
    monkeypatch.setenv("CELERY_RESULT_BACKEND", private_redis_url)
    monkeypatch.setenv("REDLATCH_URL", f"{private_redis_url}?prefix=")
    monkeypatch.setenv("PATH", os.path.dirname(sys.executable), prepend=os.pathsep)
    monkeypatch.chdir(PROGRAMS)
    worker = "celery --app limited_tasks worker --concurrency 1 --without-mingle --without-gossip"
    processes = set()
    with running(worker), celery.Celery(set_as_current=False) as app:
        for kind in "lock", "lock_all", "once", "mutex", "redis_py":
            result = app.send_task("limited_tasks.overrun", [kind])
            assert isinstance(result.get(propagate=False), SoftTimeLimitExceeded)
            interrupted = time.monotonic()
            assert "in __exit__" in result.traceback
            assert_released(kind)
            print(f"{kind} was free after {time.monotonic() - interrupted:.3f} s")
            processes.add(app.send_task("limited_tasks.succeed", [kind]).get())
    assert len(processes) == 1


def test_subclass_decides_when_a_mutex_is_released():
    class Deferring(redlatch.Mutex):
        def release(self):
            self.on_commit = super().release

    mutex = Deferring("x", redlatch.acquire, redlatch.who)
    with mutex:
        pass
    mutex.held.check()
    mutex.on_commit()
    assert not mutex.locked()


def test_block_calls_a_patched_acquire():
    mutex = redlatch.mutex("x")
    for target in mutex, redlatch.Mutex:
        patch = mock.patch.object(target, "acquire", side_effect=TimeoutError)
        with patch, pytest.raises(TimeoutError), mutex:
            pass


def assert_exit_can_be_observed(manager):
    kind = type(manager)
    patch = mock.patch.object(kind, "__exit__", autospec=True, side_effect=kind.__exit__)
    with patch as patched, manager:
        pass
    patched.assert_called_once_with(manager, None, None, None)


@pytest.mark.parametrize("create", [redlatch.lock, redlatch.mutex])
def test_exit_can_be_patched_with_its_signature(create):
    assert_exit_can_be_observed(create("x"))
    assert_released("x")


@pytest.mark.unix
def test_exit_of_a_converted_lock_can_be_patched(converted, name):
    from redlatch.redis_py import Lock

    assert_exit_can_be_observed(Lock(converted, name, timeout=LONG))
    assert not converted.exists(name)


def test_block_waits_for_an_exit_stack_that_another_thread_closes():
    mutex = redlatch.mutex("x")
    stack = contextlib.ExitStack()
    stack.enter_context(mutex)
    first = mutex.held.fence
    with ThreadPoolExecutor(1) as pool:
        pool.submit(until, lambda: redlatch.who("x").waiters)
        pool.submit(stack.close)
        with mutex:
            assert mutex.held.fence > first


@pytest.mark.unix
def test_interrupted_inner_block_spares_a_reentrant_redis_py_subclass(start, name, redis_url):
    child = start(f"""
        import _thread, redis, redlatch.redis_py
        class Reentrant(redlatch.redis_py.Lock):
            depth = 0
            def acquire(self):
                self.depth += 1
                return self.depth > 1 or super().acquire()
            def release(self):
                self.depth -= 1
                if not self.depth:
                    super().release()
        signal.signal(signal.SIGINT, signal.default_int_handler)
        client = redis.Redis.from_url({redis_url!r})
        lock = client.lock({name!r}, timeout=LONG, lock_class=Reentrant)
        signals = map(_thread.interrupt_main, [signal.SIGINT])
        with lock:
            try:
                with lock:
                    [_] = signals
            except KeyboardInterrupt:
                say(client.lock({name!r}, sleep=0.01).acquire(blocking_timeout=0.1))
    """)
    assert child.finish() == ["False"]
