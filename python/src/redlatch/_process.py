"""The agent's process and its control socket."""

import _socket
import errno
import os
import signal
from array import array
from contextlib import suppress

from . import _children, _protocol, _sockets
from ._errors import Unavailable
from ._protocol import Message
from ._settings import Settings
from ._sockets import Socket

# While a response is outstanding, a silent agent is probed at each interval. Counting probes
# instead of time means that a pause of the whole machine does not make the agent look frozen.
PROBE_INTERVAL = 2.0
MAX_PROBES = 5

# On macOS, a socket that has no room for a descriptor fails with EMSGSIZE or ENOBUFS.
_FULL = (errno.EAGAIN, errno.EMSGSIZE, errno.ENOBUFS)

_lifelines: dict["Process", tuple[int, object]] = {}  # a descriptor and its identity


class Process:
    """A running `redlatch agent`."""

    def __init__(self, settings: Settings) -> None:
        """Start the agent and send hello, without waiting for the response."""
        self.hello: Message | None = None
        self.frozen = False
        self.stopping = False
        self._parent = os.getpid()
        self._decoder = _protocol.Decoder()
        try:
            self._control, self.pid = _spawn()
            _children.add(self.pid, self._control)
            # The URL is sent over the socket, because other users can read a process's arguments.
            self._control.sendall(settings.hello(), _sockets.SEND_FLAGS)
        except OSError as error:
            raise Unavailable(f"cannot start the redlatch agent: {error}") from error

    @property
    def inherited(self) -> bool:
        """Whether the agent belongs to a process from which this one was forked."""
        return self._parent != os.getpid()

    @property
    def orphaned(self) -> bool:
        """Whether an inherited agent's client is no longer the parent of this process."""
        return self._parent != os.getppid()

    def running(self) -> bool:
        """Report whether the agent still has its end of the control socket open."""
        try:
            return self._control.intact() and bool(self._control.recv(1, _socket.MSG_PEEK))
        except BlockingIOError:
            return True
        except OSError:
            return False

    def taken(self) -> bool:
        """Report whether the program has closed the control socket."""
        return self._control.taken()

    def read_hello(self) -> Message | None:
        """Return the response to hello, or None if it has not arrived. It does not block."""
        try:
            if self.hello is None:
                self._receive()
        except BlockingIOError:
            pass
        except BaseException:
            self.stop()  # the response may have been read and dropped
            raise
        return self.hello

    def _receive(self) -> None:
        try:
            data, ancillary, _, _ = self._control.recvmsg(_sockets.READ_SIZE, _socket.CMSG_SPACE(4))
        except ConnectionError as error:
            raise self.disconnected() from error
        if not data:
            raise self.disconnected()
        for _, _, descriptors in ancillary:
            for lifeline in array("i", descriptors):
                os.set_inheritable(lifeline, False)
                _lifelines[self] = lifeline, _sockets.identify(lifeline)
        for response in self._decoder.feed(data):
            self.hello = response

    def add_connection(self, theirs: Socket) -> None:
        """Pass one end of a socket pair to the agent."""
        rights = [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, array("i", [theirs.fileno()]))]
        timeouts = 0
        while timeouts < MAX_PROBES:
            if not self._control.intact():
                raise self.disconnected()
            try:
                self._control.sendmsg([b"\n"], rights, _sockets.SEND_FLAGS)
                return
            except OSError as error:
                if error.errno not in _FULL:
                    raise self.disconnected() from error
            if not self._control.wait(PROBE_INTERVAL, write=True):
                timeouts += 1
        raise self.unresponsive()

    def disconnected(self) -> Unavailable:
        """Return the error for a connection that the agent ended."""
        return Unavailable(
            "the client was closed" if self.stopping else "the redlatch agent exited"
        )

    def unresponsive(self) -> Unavailable:
        """Mark the agent for replacement, and return the error for its missing response."""
        self.frozen = True
        return Unavailable("the redlatch agent is not responding")

    def stop(self) -> None:
        """Tell the agent to release its locks and exit, or kill it if it is frozen."""
        if self.inherited:
            return
        self.stopping = True
        with suppress(OSError):
            if self.frozen and self.running():
                os.kill(self.pid, signal.SIGKILL)
            if self._control.intact():
                self._control.shutdown(_socket.SHUT_WR)
        _close_lifeline(self)

    def exited(self) -> bool:
        """Reap the agent if it has exited, and report whether it has."""
        return _children.exited(self.pid)


def _spawn() -> tuple[Socket, int]:
    import subprocess

    from . import _binary

    command = [_binary.find(), "agent"]
    ours, theirs = _sockets.pair()
    stdio = theirs.detach()  # gevent's Popen runs the at-fork hooks, which would close a Socket
    try:
        # In its own session, the agent survives a SIGKILL for our group and releases the locks.
        child = subprocess.Popen(command, stdin=stdio, stdout=stdio, start_new_session=True)
    finally:
        os.close(stdio)
    # _children reaps the agent. Popen would warn that it outlives the interpreter, as it must.
    child.returncode = 0
    return ours, child.pid


def _close_lifeline(process: Process) -> None:
    descriptor, identity = _lifelines.pop(process, (-1, None))
    if identity and identity == _sockets.identify(descriptor):
        os.close(descriptor)


def _after_fork() -> None:
    for process in list(_lifelines):
        _close_lifeline(process)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
