"""Stops the work that a block has delegated to subprocesses and executors."""

import _signal  # type: ignore[import-not-found]  # signal is slow to import
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from . import _libraries


def cancel_queue(executor: Any) -> None:
    """Cancel the calls that an executor has not begun."""
    with suppress(TypeError):  # another library's executor can lack cancel_futures
        executor.shutdown(wait=False, cancel_futures=True)


def kill(process: Any) -> None:
    """Kill a Popen. On Linux, first kill its descendants, such as the stages of a pipeline."""
    if process.returncode is not None:
        return
    descendants = _freeze_descendants(process.pid) if sys.platform == "linux" else []
    for pid in descendants:
        with suppress(OSError):
            os.kill(pid, _signal.SIGKILL)
    with suppress(OSError):  # it can belong to another user, as with sudo
        process.kill()


def _freeze_descendants(root: int) -> list[int]:
    """Suspend a process and its descendants, so that none starts another, and return the latter.

    A descendant in a session of its own is a daemon, and continues. See decision 53.
    """
    family: list[int] = []
    generation = [root]
    while generation:
        for pid in generation:
            with suppress(OSError):
                os.kill(pid, _signal.SIGSTOP)
        family += generation
        generation = [pid for pid in _children_in_session(family) if pid not in family]
    return family[1:]


def _children_in_session(parents: list[int]) -> Iterator[int]:
    """Yield the children of the parents that are in their parent's session."""
    if sys.platform != "linux":
        return
    with suppress(OSError):  # /proc is missing
        for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
            with suppress(OSError, ValueError), open(f"/proc/{pid}/stat", "rb") as stat:
                _state, parent, _group, session = stat.read().rpartition(b")")[2].split()[:4]
                if int(parent) in parents and int(session) == os.getsid(int(parent)):
                    yield pid


def mark_fork_server() -> None:
    """Copy this process's mark to the server that forks the children of multiprocessing.

    The agent marks a process at each grant. If the process dies, the agent stops the subprocesses
    that have inherited the mark. The server would keep the mark of its first lock. See decision 53.
    """
    server = _libraries.fork_server_pid()
    if server is None or sys.platform != "linux":
        return
    with suppress(OSError, ImportError):
        import resource

        # This fails in a forked child, which must not claim the children of its parent's server.
        os.waitid(os.P_PID, server, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        resource.prlimit(server, resource.RLIMIT_RSS, resource.getrlimit(resource.RLIMIT_RSS))
