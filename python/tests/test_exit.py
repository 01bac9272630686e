"""Exits and forks, also without an init process."""

import os
import subprocess
import sys

import pytest

from children import Start
from support import is_held


@pytest.mark.parametrize(
    "ending",
    [
        "",
        "raise KeyError",
        "threading.Thread(target=lambda: time.sleep(LONG), daemon=True).start()",
        "from gevent import monkey; monkey.patch_all()",
    ],
)
@pytest.mark.unix
def test_exit_waits_for_the_release(start: Start, ending: str) -> None:
    # When process 1 of a container ends, the agent is killed. It must be gone by then.
    source = f"""
        redlatch._system._reaping._Exit.timeout = LONG
        say(agent_pid(redlatch.acquire("x", ttl=LONG)))
        {ending}
    """
    child = start(source, stderr=subprocess.DEVNULL)
    agent = int(child.read())
    child.wait()
    with pytest.raises(ProcessLookupError):
        os.kill(agent, 0)
    assert not is_held("x")


def test_finalizers_run_before_the_release_at_exit(start: Start) -> None:
    child = start("""
        class Writer:
            def __del__(self, read=os.read, write=os.write):
                write(1, b"flushing\\n")
                read(0, 1)
        writer = Writer()
        redlatch.acquire("x", ttl=LONG)
    """)
    assert child.read() == "flushing"
    assert is_held("x")
    child.proceed()
    child.finish()


@pytest.mark.unix
def test_daemonized_block_reports_the_loss(start: Start) -> None:
    child = start("""
        parent = os.getpid()
        try:
            with redlatch.lock("x", ttl=LONG):
                if daemon := os.fork():
                    until(lambda: os.getsid(daemon) == daemon)  # or the agent would stop it
                    os._exit(0)
                os.setsid()
                until(lambda: os.getppid() != parent)
        except redlatch.LockLost:
            say("lost")
    """)
    assert child.finish() == ["lost"]


@pytest.mark.unix
def test_forked_child_leaves_the_block_with_a_warning(start: Start) -> None:
    source = """
        with redlatch.lock("x", ttl=LONG) as held:
            if pid := os.fork():
                say(os.waitpid(pid, 0)[1])
                held.check()
    """
    warning, status = start(source, "-Wignore", stderr=subprocess.STDOUT).finish()
    assert "belongs to the parent process" in warning
    assert status == "0"


if sys.platform == "linux":

    def test_worker_reaps_the_agents_of_its_forked_jobs(start: Start) -> None:
        child = start("""
            import ctypes, subprocess
            PR_SET_CHILD_SUBREAPER = 36  # adopts orphans, as process 1 does
            assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
            own = subprocess.Popen([os.environ["REDLATCH_BIN"], "is-held", "free"])
            os.waitid(os.P_PID, own.pid, os.WEXITED | os.WNOWAIT)
            reader, writer = os.pipe()
            if not (job := os.fork()):
                os.write(writer, b"%d" % agent_pid(redlatch.acquire("x")))
                os._exit(0)
            os.waitpid(job, 0)
            agent = int(os.read(reader, 100))
            os.waitid(os.P_PID, agent, os.WEXITED | os.WNOWAIT)
            if not os.fork():
                os._exit(0)
            say(os.path.exists(f"/proc/{agent}"), own.wait())
        """)
        assert child.finish()[-1] == "False 1"
