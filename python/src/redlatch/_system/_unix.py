"""The agent's process, the clock and signals on Linux and macOS."""

import _signal  # type: ignore[import-not-found]  # a handler could raise in signal's wrappers
import _socket
import os
import select
import sys
import time
from array import array
from collections.abc import Callable, Iterable
from functools import partial

from .. import _protocol
from . import _reaping, _unix_sockets

assert sys.platform != "win32"

Socket = _unix_sockets.Socket
socket_pair = _unix_sockets.pair
SEND_FLAGS: int = getattr(_socket, "MSG_NOSIGNAL", 0)  # the program may not ignore SIGPIPE

# On macOS, which has no CLOCK_BOOTTIME, CLOCK_MONOTONIC includes suspends. Platforms with neither
# can import the package, and get an error when they start an agent.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))

# Unlike time.monotonic, now advances during a suspend. A test that patches module time affects
# neither now nor sleep.
now: Callable[[], float] = partial(getattr(time, "clock_gettime", float), _CLOCK)

_FAULTS = {_signal.SIGSEGV, _signal.SIGBUS, _signal.SIGFPE, _signal.SIGILL}  # for faulthandler
BLOCKABLE_SIGNALS: frozenset[int] = frozenset(_signal.valid_signals() - _FAULTS)

# This signal ends a blocking call. It is rarely used, and ignored by default.
INTERRUPT_SIGNAL: int | None = _signal.SIGURG

# These change the calling thread's mask and return the previous one.
_ChangeMask = Callable[[Iterable[int]], set[int]]
block_signals: _ChangeMask = partial(_signal.pthread_sigmask, _signal.SIG_BLOCK)
unblock_signals: _ChangeMask = partial(_signal.pthread_sigmask, _signal.SIG_UNBLOCK)
set_signal_mask: _ChangeMask = partial(_signal.pthread_sigmask, _signal.SIG_SETMASK)

_lifelines: dict[Child, tuple[int, object]] = {}  # a descriptor and its identity


def sleep(seconds: float) -> None:
    """Pause the calling thread or greenlet."""
    select.poll().poll(seconds * 1000)


def kill_self() -> None:
    """End this process without any cleanup."""
    os.kill(os.getpid(), _signal.SIGKILL)
    os._exit(128 + _signal.SIGKILL)  # process 1 ignores its own SIGKILL


class Child:
    """A child process whose standard input and output are the other end of control.

    When the interpreter exits, it shuts control down and waits for the process.
    """

    def __init__(self, command: list[str]) -> None:
        import subprocess

        # The agent limits its processors too, but only after Go has allocated memory for all.
        environment = {**os.environ, "GOMAXPROCS": "1"}
        self.control, theirs = socket_pair()
        stdio = theirs.detach()  # gevent's Popen runs the at-fork hooks, which would close a Socket
        try:
            # In its own session, the agent survives a SIGKILL for our group and releases the locks.
            child = subprocess.Popen(
                command, stdin=stdio, stdout=stdio, env=environment, start_new_session=True
            )
        finally:
            os.close(stdio)
        # _reaping reaps the agent. Popen would warn that it outlives the interpreter, as it must.
        child.returncode = 0
        self.pid = child.pid
        _reaping.add(self.pid, self.control)

    def reachable(self) -> bool:
        """Report whether control can be used."""
        return self.control.intact()

    def was_cut_off(self) -> bool:
        """Report whether another program ended a connection. It cannot end a Unix socket's."""
        return False

    def receive(self, decoder: _protocol.Decoder) -> list[_protocol.Message]:
        """Read control once and keep any lifeline. Raise ConnectionError at the end."""
        data, ancillary, _, _ = self.control.recvmsg(_protocol.READ_SIZE, _socket.CMSG_SPACE(4))
        if not data:
            raise ConnectionResetError
        for _, _, descriptors in ancillary:
            for lifeline in array("i", descriptors):
                os.set_inheritable(lifeline, False)
                _lifelines[self] = lifeline, _unix_sockets.identify(lifeline)
        return decoder.feed(data)

    def share(self, theirs: Socket) -> Callable[[], object]:
        """Return a function that passes the socket over control, or fails if that is full."""
        rights = [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, array("i", [theirs.fileno()]))]
        return partial(self.control.sendmsg, [b"\n"], rights, SEND_FLAGS)

    def close_lifeline(self) -> None:
        """Let the file locks end with the process."""
        descriptor, identity = _lifelines.pop(self, (-1, None))
        if identity and identity == _unix_sockets.identify(descriptor):
            os.close(descriptor)

    def kill(self) -> None:
        """Kill the process, which must be running."""
        os.kill(self.pid, _signal.SIGKILL)

    def exited(self) -> bool:
        """Reap the process if it has exited, and report whether it has."""
        return _reaping.exited(self.pid)


def _after_fork() -> None:
    for child in list(_lifelines):
        child.close_lifeline()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
