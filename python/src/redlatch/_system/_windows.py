"""The counterpart of module _unix, which documents the interface."""

import _socket
import _thread
import _winapi
import binascii
import codecs
import os
import select
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from functools import partial
from typing import Any, NoReturn

from .. import _protocol

assert sys.platform == "win32"

SEND_FLAGS = 0
BLOCKABLE_SIGNALS: frozenset[int] = frozenset()
INTERRUPT_SIGNAL: int | None = None

_KILLED = 137  # the exit code that the agent uses too, and that a shell reports for SIGKILL
_SLICE = 0.1  # Ctrl-C interrupts neither select nor a wait for a lock
_CONNECT_TIMEOUT = 10.0

# This is QueryPerformanceCounter, which includes sleep and hibernation.
now: Callable[[], float] = partial(time.perf_counter)


def _wait_in_slices(wait: Callable[[float], bool], timeout: float) -> bool:
    deadline = now() + timeout
    while not wait(min(max(deadline - now(), 0), _SLICE)):
        if now() >= deadline:
            return False
    return True


def sleep(seconds: float) -> None:
    lock = _thread.allocate_lock()  # gevent patches it, but tests that patch time.sleep do not
    lock.acquire()
    _wait_in_slices(partial(lock.acquire, True), seconds)


def _change_mask(signals: Iterable[int]) -> set[int]:
    return set()  # threads have no signal mask


block_signals = unblock_signals = set_signal_mask = _change_mask


def kill_self() -> None:
    _winapi.TerminateProcess(_winapi.GetCurrentProcess(), _KILLED)


class Socket(_socket.socket):
    """One end of a loopback TCP connection. Python has no Unix sockets on Windows."""

    _is_finalizing = staticmethod(sys.is_finalizing)  # globals may be gone during shutdown

    def intact(self) -> bool:
        return self.fileno() != -1

    def taken(self) -> bool:
        return False  # a socket is not a descriptor, so os.closerange does not affect it

    def close(self) -> None:
        # Unread data would cause a reset, which discards the requests that the agent has not read.
        with suppress(OSError):
            while not self.getblocking() and self.recv(_protocol.READ_SIZE):
                pass
        with suppress(OSError):
            super().close()

    def disconnect(self) -> None:
        with suppress(OSError):
            self.shutdown(_socket.SHUT_WR)  # SHUT_RD would cause a reset too
        self.close()

    def wait(self, timeout: float, *, write: bool = False) -> bool:
        readers, writers = ([], [self]) if write else ([self], [])
        return _wait_in_slices(lambda t: any(select.select(readers, writers, [], t)), timeout)

    def __del__(self) -> None:
        if self._is_finalizing():
            self.detach()  # a daemon thread may still be working under a lock
        else:
            self.close()


def socket_pair() -> tuple[Socket, Socket]:
    # socket.socketpair accepts any local user's connection in old versions (CVE-2024-3219), and
    # fails because of one in new versions.
    listener: Any = _socket.socket()
    with closing(listener):
        listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_EXCLUSIVEADDRUSE, 1)
        listener.settimeout(_CONNECT_TIMEOUT)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        ours = Socket()
        ours.settimeout(_CONNECT_TIMEOUT)
        ours.connect(listener.getsockname())
        ours.setblocking(False)
        handle, peer = listener._accept()
        while peer != ours.getsockname():
            _socket.close(handle)
            handle, peer = listener._accept()
        theirs = Socket(fileno=handle)
    theirs.setblocking(True)
    for end in ours, theirs:
        end.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
    return ours, theirs


class Child:
    def __init__(self, command: list[str]) -> None:
        self._lifelines: list[int] = []
        self.control, theirs = socket_pair()
        child = _spawn(command)
        child.returncode = 0  # Popen would warn that it outlives the interpreter, as it must
        self.pid: int = child.pid
        self.handle: int = child._handle  # while it is open, the process ID is not reused
        _running.difference_update([earlier for earlier in _running.copy() if earlier.exited()])
        _running.add(self)
        with child.stdin, closing(theirs):
            child.stdin.write(self._duplicate(theirs))

    def _duplicate(self, theirs: Socket) -> bytes:
        return b"@" + binascii.b2a_base64(theirs.share(self.pid))

    def reachable(self) -> bool:
        return not self.exited()  # the end of the connection can arrive later

    def was_cut_off(self) -> bool:
        # A firewall can reset a connection. Only an agent that was killed has released nothing.
        return _winapi.GetExitCodeProcess(self.handle) in (0, _winapi.STILL_ACTIVE)

    def receive(self, decoder: _protocol.Decoder) -> list[_protocol.Message]:
        data = self.control.recv(_protocol.READ_SIZE)
        if not data:
            raise ConnectionResetError
        responses = decoder.feed(data)
        for response in responses:
            if lifeline := response.get("lifeline_handle"):
                self._keep(lifeline)
        return responses

    def _keep(self, lifeline: int) -> None:
        this, access = _winapi.GetCurrentProcess(), _winapi.DUPLICATE_SAME_ACCESS
        try:
            duplicate = _winapi.DuplicateHandle(self.handle, lifeline, this, 0, False, access)
        except OSError as error:  # the process is exiting
            raise ConnectionResetError from error
        self._lifelines.append(duplicate)

    def share(self, theirs: Socket) -> Callable[[], object]:
        # A line is sent in one call, so threads need no mutex. Should only a part fit, the next
        # line's leading newline ends that part, and the agent ignores it.
        line = b"\n" + self._duplicate(theirs)

        def send() -> None:
            if self.control.send(line) < len(line):
                raise ConnectionAbortedError

        return send

    def close_lifeline(self) -> None:
        with suppress(IndexError):
            _winapi.CloseHandle(self._lifelines.pop())

    def kill(self) -> None:
        _winapi.TerminateProcess(self.handle, _KILLED)

    def exited(self) -> bool:
        return _winapi.WaitForSingleObject(self.handle, 0) == _winapi.WAIT_OBJECT_0


def _spawn(command: list[str]) -> Any:
    import subprocess

    # The agent inherits no handles, not even standard error: it has no console to write to, and Go
    # can block at startup on a pipe that another process is using (golang/go#75949).
    null = subprocess.DEVNULL
    environment = {**os.environ, "GOMAXPROCS": "2"}  # the agent needs two processors on Windows
    start = partial(
        subprocess.Popen, command, stdin=subprocess.PIPE, stdout=null, stderr=null, env=environment
    )
    detached = subprocess.DETACHED_PROCESS  # no console, so no window, Ctrl-C or Ctrl-Break
    try:
        # Outside our job, the agent survives the job's termination and releases the locks.
        return start(creationflags=detached | subprocess.CREATE_BREAKAWAY_FROM_JOB)
    except PermissionError:  # the job forbids that
        return start(creationflags=detached)


_running: set[Child] = set()


class _Exit:
    """Stops the agents and waits for their releases, which the end of a job would cut off.

    An atexit function would run too early: other such functions, daemon threads and the flushing of
    open files still rely on the locks. Only the registry of codec error handlers refers to the
    instance, and the interpreter clears that after all modules. By then, globals are gone.
    """

    timeout_ms = 5000

    def __init__(self) -> None:
        self._children = _running
        self._names = _winapi.WaitForSingleObject, OSError, _socket.SHUT_WR

    def __call__(self, error: UnicodeError) -> NoReturn:
        raise error

    def __del__(self) -> None:
        wait, error, write = self._names
        for child in self._children:
            try:  # noqa: SIM105  # contextlib is gone
                child.control.shutdown(write)
            except error:
                pass  # the agent is already exiting
            wait(child.handle, self.timeout_ms)


# Each import needs its own name: replacing an earlier instance would stop that import's agents.
codecs.register_error(f"redlatch.exit.{id(_running)}", _Exit())
