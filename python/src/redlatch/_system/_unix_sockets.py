"""Non-blocking Unix sockets that a forked child does not keep.

They derive from _socket.socket, which gevent does not patch, so they behave the same whether they
are created before or after patching. Only wait blocks, and it cooperates with gevent.
"""

import _socket
import errno
import os
import select
import sys
import weakref
from contextlib import suppress
from functools import partial

assert sys.platform != "win32"

_SO_COOKIE = 57  # Linux


def identify(descriptor: int) -> object:
    """Return a value that changes if the descriptor is closed or reused."""
    try:
        status = os.fstat(descriptor)
    except TimeoutError:  # from a signal handler
        raise
    except OSError:
        return None
    return status.st_dev, status.st_ino


class Socket(_socket.socket):
    """A socket that is closed without a ResourceWarning when it is no longer referenced."""

    _identity: object = None  # None until pair has completed the socket
    _polling = _taken = False
    _is_finalizing = staticmethod(sys.is_finalizing)  # globals may be gone during shutdown

    def _identify(self) -> object:
        if sys.platform == "linux":
            try:  # unlike fstat, this keeps the GIL
                return self.getsockopt(_socket.SOL_SOCKET, _SO_COOKIE, 8)
            except TimeoutError:  # from a signal handler
                raise
            except OSError:
                pass
        return identify(self.fileno())

    def intact(self) -> bool:
        """Report whether the descriptor is still this socket's, and give it up otherwise.

        A program that becomes a daemon closes all descriptors, and then reuses their numbers.
        """
        if self._identity and self._identify() == self._identity:
            return True
        self._taken = self.detach() >= 0 or self._taken
        return False

    def taken(self) -> bool:
        """Report whether the program has closed the descriptor."""
        return not self.intact() and self._taken

    def close(self) -> None:
        is_incomplete = self._identity is None
        if self.fileno() >= 0 and (is_incomplete or self.intact()):
            super().close()

    def disconnect(self) -> None:
        """End the connection, even if another process has a copy of the descriptor."""
        if self.intact():
            with suppress(OSError):
                self.shutdown(_socket.SHUT_RDWR)
        self.close()

    def wait(self, timeout: float, *, write: bool = False) -> bool:
        """Wait until the socket is readable or writable, and report whether it is."""
        poll = select.poll()  # select.select fails above descriptor 1023
        poll.register(self, select.POLLOUT if write else select.POLLIN)
        self._polling = True
        try:
            return bool(poll.poll(timeout * 1000 if timeout > 0 else 0))
        finally:
            self._polling = False

    def drop_inherited(self) -> None:
        """Give up a forked child's copy of the socket, without ending the parent's connection."""
        if not self._polling or not self.intact():
            self.close()
            return
        # Greenlets survive a fork, and gevent aborts if a descriptor that they poll is closed.
        disconnected, peer = _socket.socketpair()
        peer.close()
        os.dup2(disconnected.fileno(), self.fileno(), inheritable=False)
        disconnected.close()
        self._identity = self._identify()

    def __del__(self) -> None:
        if self._is_finalizing():
            self.detach()  # a daemon thread may still be working under a lock
        else:
            self.close()


_open: weakref.WeakSet[Socket] = weakref.WeakSet()


def pair() -> tuple[Socket, Socket]:
    """Return connected sockets: one for this process and one for the agent."""
    if not hasattr(select, "poll"):
        raise OSError(errno.ENOSYS, "select.poll is missing, as it is under eventlet")
    # Only native code runs while a descriptor has no owner, so a signal handler cannot leak it.
    wrap = partial(Socket, _socket.AF_UNIX, _socket.SOCK_STREAM, 0)
    ours, theirs = map(wrap, map(Socket.detach, _socket.socketpair()))
    ours._identity, theirs._identity = ours._identify(), theirs._identify()
    _open.update((ours, theirs))
    ours.setblocking(False)
    theirs.setblocking(True)  # overrides socket.setdefaulttimeout
    return ours, theirs


def _close_inherited() -> None:
    for sock in list(_open):
        sock.drop_inherited()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited)
