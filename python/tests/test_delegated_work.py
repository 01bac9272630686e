"""A lost block's subprocesses and executors stop with it. Descendants are found only on Linux."""

import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import redlatch
from support import LONG, lose, until

# Its last stage prints a line. Every stage keeps the standard error open until it exits.
PIPELINE = f"sleep {LONG} | (echo started >&2; sleep {LONG}) | cat"

WAITS = {
    "run": "subprocess.run(PIPELINE, shell=True, check=True)",
    "communicate": "subprocess.Popen(PIPELINE, shell=True, stdout=subprocess.PIPE).communicate()",
    "wait": "subprocess.Popen(PIPELINE, shell=True).wait()",
    "with": "with subprocess.Popen(PIPELINE, shell=True): until(lambda: False)",
}
PLACES = {
    "main thread": ("", "job()"),
    "other thread": ("", "ThreadPoolExecutor().submit(job).result()"),
    "gevent": ("from gevent import monkey; monkey.patch_all()", "job()"),
}


@pytest.mark.unix
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("wait", WAITS)
def test_pipeline_is_killed(start, wait, place):
    prepare, call = PLACES[place]
    source = f"""
        {prepare}
        import select, subprocess
        from concurrent.futures import ThreadPoolExecutor
        redlatch._stopping._stopper.CLEANUP_TIME = LONG
        PIPELINE = {PIPELINE!r}

        def lose_on_request(held):
            select.select([0], [], [])
            lose(held)

        def job():
            try:
                with redlatch.lock("x", ttl=LONG) as held:
                    threading.Thread(target=lose_on_request, args=[held]).start()
                    {WAITS[wait]}
            except redlatch.LockLost:
                say("lost")

        {call}
    """
    child = start(source, stderr=subprocess.STDOUT)
    assert child.read() == "started"
    child.proceed()
    assert "lost" in child.finish()  # a stage that continues would keep the output open


@pytest.mark.unix
def test_daemon_of_a_killed_subprocess_continues(tmp_path):
    def lose_after_start(held):
        until(lambda: path.exists() and path.read_text().endswith("\n"))
        lose(held)

    path = tmp_path / "daemon"
    script = f"setsid sh -c 'echo $$ > {path}; exec sleep {LONG}' & sleep {LONG}"
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
        threading.Thread(target=lose_after_start, args=[held]).start()
        subprocess.run(script, shell=True, check=True)
    daemon = int(path.read_text())
    try:
        with open(f"/proc/{daemon}/stat") as stat:
            assert stat.read().rpartition(")")[2].split()[0] in "RSD"
    finally:
        with suppress(ProcessLookupError):
            os.kill(daemon, signal.SIGKILL)


@pytest.mark.parametrize("place", ["main thread", "other thread"])
@pytest.mark.parametrize("is_leaving", [True, False], ids=["waiting at its end", "interrupted"])
def test_executors_queue_is_canceled(is_leaving, place, monkeypatch, request):
    def lose_and_outlast_the_queue(held):
        is_queued.wait()
        if is_leaving:
            until(lambda: workers._shutdown)
        lose(held)
        until(lambda: has_ended.is_set() or all(call.cancelled() for call in queued))

    def job():
        with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG) as held:
            with workers:
                workers.submit(lose_and_outlast_the_queue, held)
                queued.extend(workers.submit(steps.append, "queued call") for _ in range(3))
                is_queued.set()
                until(lambda: is_leaving)
            steps.append("the block continued")

    monkeypatch.setattr("redlatch._stopping._stopper.CLEANUP_TIME", LONG)
    workers, is_queued, queued, steps = ThreadPoolExecutor(1), threading.Event(), [], []
    has_ended = threading.Event()
    request.addfinalizer(has_ended.set)  # after a failure, the worker would block the exit
    if place == "main thread":
        job()
    else:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(job).result()
    workers.shutdown()
    assert steps == []
