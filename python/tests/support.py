"""Helpers for tests and for the programs that they start. It does not import pytest."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable

import redlatch
from redlatch import _protocol
from redlatch._agent import _blocking
from redlatch._stopping import _tracing

LONG = 3600  # seconds; longer than any test, so nothing passes because a lease expired

# With this code, a holder continues after a loss, as one does that has not learned of it yet.
NO_INTERRUPTS = "import redlatch; redlatch._stopping._interrupt.Interrupter.fire = lambda *_: None"

WINDOWS = sys.platform == "win32"
KILLED = 137 if WINDOWS else -signal.SIGKILL  # the status after on_lost="kill"


class DictCache(dict[str, bytes]):
    """A cache for fill whose keys never expire."""

    def set(self, key: str, value: bytes, seconds: int) -> None:
        self[key] = value


class TimedCache:
    """A cache whose clock the test advances."""

    def __init__(self):
        self.now, self._items = 0, {}

    def get(self, key):
        value, expires = self._items.get(key, (None, 0))
        return value if self.now < expires else None

    def set(self, key, value, seconds):
        self._items[key] = value, self.now + seconds


def say(*values: object) -> None:
    """Write a line to standard output in one call."""
    os.write(1, (" ".join(map(str, values)) + "\n").encode())


def until(condition: Callable[[], object]) -> None:
    """Wait for a condition. The test's timeout bounds the wait."""
    while not condition():
        time.sleep(0.01)


def command(*args: str) -> str:
    """Run the redlatch command and return its output."""
    return subprocess.check_output([os.environ["REDLATCH_BIN"], *args], encoding="utf-8")


def is_held(name: str) -> bool:
    """Report whether the store has a holder for the lock."""
    return bool(redlatch.who(name).holders)


def assert_released(name: str) -> None:
    """Fail unless the lock can be acquired well before a LONG lease expires."""
    redlatch.acquire(name, wait=120).release()


def agent_pid(held: redlatch.Held) -> int:
    """Return the process ID of the hold's agent."""
    return held._hold.agent.process.pid


def kill_agent(held: redlatch.Held) -> None:
    """Kill the hold's agent and wait until it has exited."""
    held._hold.agent.process._child.kill()
    until(held._hold.agent.process.exited)


def freeze(pid: int) -> None:
    """Stop a child process and wait until it has stopped."""
    if WINDOWS:
        _call_with_process("NtSuspendProcess", pid)
    else:
        os.kill(pid, signal.SIGSTOP)
        os.waitpid(pid, os.WUNTRACED)


def thaw(pid: int) -> None:
    """Let a frozen process continue."""
    if WINDOWS:
        _call_with_process("NtResumeProcess", pid)
    else:
        os.kill(pid, signal.SIGCONT)


def _call_with_process(function: str, pid: int) -> None:
    import _winapi
    import ctypes

    handle = _winapi.OpenProcess(_winapi.PROCESS_ALL_ACCESS, False, pid)
    assert getattr(ctypes.windll.ntdll, function)(ctypes.c_void_p(handle)) == 0
    _winapi.CloseHandle(handle)


def hold_gil() -> None:
    """Wait for a character on standard input without releasing the GIL."""
    import ctypes

    ctypes.PyDLL("ucrtbase" if WINDOWS else None).getchar()


def lose(held: redlatch.Held) -> None:
    """Break the lock and trigger the agent's next renewal, without telling the Held."""
    command("break", held.name, "--now", "--yes", "--reason", "test")
    request = _protocol.request("renew", hold=held._hold.id)
    response = _blocking.run(held._hold.agent.call(_blocking.BlockingConnection, request))
    assert "error" in response


def wait_until_traced(held: redlatch.Held, repetitions: int = 3) -> None:
    """Wait until redlatch has tried several times to stop a lost block, or the block has ended."""

    def selections() -> list[object]:
        return list(_tracing._watches.copy().values())

    until(lambda: held._hold.loss)
    for _ in range(repetitions):
        earlier = selections()  # each repetition replaces its selection
        while not held._hold.ended and not {*map(id, selections())} - {*map(id, earlier)}:
            time.sleep(0.001)
