"""The subprocesses of a process that dies while it holds a lock."""

import os
import signal
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import Any

import celery
import pytest
import redis

import recipes
import redlatch
from children import Child, Start
from support import LONG, assert_released, is_held, until

# spawn starts a subprocess that runs until it is stopped, and prints its ID.
SPAWN = """
import subprocess
def spawn(**options):
    say(subprocess.Popen(["sleep", "1000"], stderr=subprocess.DEVNULL, **options).pid)
"""

CELERY_TASKS = """
import os, subprocess, celery, redis, redlatch

URL = os.environ["CELERY_BROKER_URL"]
app = celery.Celery()
app.conf.worker_prefetch_multiplier = 1

@app.task(name="encode", acks_late=True)
def encode(video):
    with redlatch.lock(video, ttl={ttl}):
        encoder = subprocess.Popen(["sleep", "1000"])
        orphan = subprocess.check_output("sleep 1000 >/dev/null & echo $!", shell=True, text=True)
        redis.from_url(URL).rpush(video, f"{{os.getpid()}} {{encoder.pid}} {{orphan}}")
        encoder.wait()
"""


def is_running(pid: int) -> bool:
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8")
    except FileNotFoundError, ProcessLookupError:
        return False
    return stat.rpartition(")")[2].split()[0] not in "ZX"


def start_holder(start: Start, source: str, **options: Any) -> Child:
    return start(SPAWN + textwrap.dedent(source), **options)


def test_child_of_the_fork_server_ends_in_a_later_job(start: Start) -> None:
    holder = start("""
        import multiprocessing
        context = multiprocessing.get_context("forkserver")
        for name, seconds in ("earlier", 0), ("x", LONG):
            with redlatch.lock(name, ttl=LONG):
                child = context.Process(target=time.sleep, args=[seconds])
                child.start()
                say(child.pid)
                child.join()
    """)
    holder.read()
    child = int(holder.read())
    holder.kill()
    assert_released("x")
    assert not is_running(child)


if sys.platform == "linux":

    def test_forked_holder_does_not_mark_its_parents_fork_server(start: Start) -> None:
        holder = start("""
            import resource
            from multiprocessing import forkserver
            forkserver.ensure_running()
            server = forkserver._forkserver._forkserver_pid
            limit = lambda: resource.prlimit(server, resource.RLIMIT_RSS)
            before = limit()
            if not os.fork():
                with redlatch.lock("x"):
                    say(limit() == before)
                os._exit(0)
            os.wait()
        """)
        assert holder.finish() == ["True"]

    @pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
    def test_subprocesses_end_before_the_release(start: Start, number: int) -> None:
        holder = start_holder(
            start,
            """
            with redlatch.lock("x", ttl=LONG):
                spawn()
                spawn(env={})
                spawn(preexec_fn=os.setpgrp)
                subprocess.run("sleep 1000 & echo $!", shell=True)
                if not os.fork():
                    say(os.getpid())
                input()
            """,
        )
        pids = [int(holder.read()) for _ in range(5)]
        holder.send_signal(number)
        assert_released("x")
        assert not list(filter(is_running, pids))

    def test_subprocess_that_began_just_before_the_death_is_stopped(start: Start) -> None:
        source = 'with redlatch.lock("x", ttl=LONG): spawn(); os._exit(1)'
        holder = start_holder(start, source, stderr=subprocess.PIPE)
        pid = int(holder.read())
        assert_released("x")
        assert not is_running(pid)
        assert holder.stderr
        message = holder.stderr.read()
        assert f"(pid {pid})" in message
        assert "start_new_session=True" in message

    def test_lock_is_kept_until_kill_ends_a_subprocess_that_handles_term(start: Start) -> None:
        holder = start_holder(
            start,
            """
            script = "trap 'echo TERM' TERM; echo $$; while :; do sleep 0.05; done"
            with redlatch.lock("x", ttl=LONG), redlatch.lock("y", ttl=LONG):
                subprocess.run(script, shell=True)
            """,
        )
        pid = int(holder.read())
        holder.kill()
        assert holder.read() == "TERM"
        assert is_held("x") or not is_running(pid)
        assert_released("y")
        assert not is_running(pid)
        assert holder.stdout
        assert not holder.stdout.read(), "two locks must not cause two signals"

    def test_processes_outside_the_lock_survive(start: Start) -> None:
        holder = start_holder(
            start,
            """
            with redlatch.lock("earlier"):
                spawn()
            spawn()
            reader, writer = os.pipe()
            if not os.fork():  # a worker without locks, which leaves an orphan during the hold
                os.read(reader, 1)
                spawn()
                os._exit(0)
            with redlatch.lock("x", ttl=LONG):
                os.write(writer, b"x")
                os.wait()
                say(subprocess.Popen(["cat"], start_new_session=True).pid)  # ends with its input
                input()
            """,
        )
        pids = [int(holder.read()) for _ in range(4)]
        holder.kill()
        assert_released("x")
        assert list(filter(is_running, pids)) == pids

    def test_forked_child_with_its_own_agent_survives(start: Start) -> None:
        holder = start_holder(
            start,
            """
            with redlatch.lock("x", ttl=LONG):
                if not os.fork():
                    spawn()
                    with redlatch.lock("y", ttl=LONG):
                        spawn()
                        say(os.getpid())
                        input()
                os.wait()
            """,
        )
        pids = [int(holder.read()) for _ in range(3)]
        holder.kill()
        assert_released("x")
        assert list(filter(is_running, pids)) == pids
        assert is_held("y")

    def test_subprocess_survives_an_orderly_exit(start: Start) -> None:
        holder = start_holder(start, 'held = redlatch.acquire("x", ttl=LONG); spawn()')
        pid = int(holder.read())
        assert holder.wait() == 0
        assert_released("x")
        assert is_running(pid)

    @pytest.mark.parametrize("renew", ["with", False])
    def test_converted_lock_stops_its_subprocess_beside_another_agent(
        start: Start, redis_url: str, name: str, renew: str | bool
    ) -> None:
        holder = start_holder(
            start,
            f"""
            import redis, redlatch.redis_py
            r = redlatch.redis_py.adopt(redis.from_url({redis_url!r}), renew={renew!r})
            with r.lock({name!r}, timeout=LONG):
                spawn()
                with redlatch.lock("x"):
                    pass
                spawn()
                input()
            """,
        )
        pids = [int(holder.read()) for _ in range(2)]
        holder.kill()
        with redis.Redis.from_url(redis_url) as r:
            until(lambda: not r.exists(name))
        assert not list(filter(is_running, pids))

    def test_converted_lock_that_outlives_its_process_keeps_its_subprocess(
        start: Start, redis_url: str, name: str
    ) -> None:
        holder = start_holder(
            start,
            f"""
            import redis, redlatch.redis_py
            r = redlatch.redis_py.adopt(redis.from_url({redis_url!r}), renew="with")
            lock = r.lock({name!r}, timeout=LONG)
            lock.acquire()
            spawn()
            os._exit(1)
            """,
            stderr=subprocess.PIPE,
        )
        pid = int(holder.read())
        assert holder.stderr
        assert not holder.stderr.read()  # it ends when the agent exits
        assert is_running(pid)
        with redis.Redis.from_url(redis_url) as r:
            assert r.exists(name)

    def test_killed_celery_worker_loses_only_its_own_subprocesses(
        monkeypatch: pytest.MonkeyPatch, private_redis_url: str, tmp_path: Path
    ) -> None:
        monkeypatch.setenv("CELERY_BROKER_URL", private_redis_url)
        monkeypatch.chdir(tmp_path)
        (tmp_path / "tasks.py").write_text(CELERY_TASKS.format(ttl=LONG), encoding="utf-8")
        worker = "celery --app tasks worker --concurrency 2 --without-mingle --without-gossip"
        with (
            recipes.running(f"{sys.executable} -m {worker}"),
            celery.Celery(broker=private_redis_url, set_as_current=False) as app,
            redis.Redis.from_url(private_redis_url) as r,
        ):

            def encode(video: str) -> list[int]:
                """Start a task, and return the IDs of its worker, its encoder and its orphan."""
                app.send_task("encode", [video])
                until(lambda: r.exists(video))
                return list(map(int, r.lpop(video).split()))

            killed = encode("first")
            other = encode("second")
            os.kill(killed[0], signal.SIGKILL)
            with redlatch.lock("first", wait=120):
                assert not list(filter(is_running, killed[1:]))
            replacement = encode("first")
            assert all(map(is_running, other + replacement))
            assert is_held("second")
