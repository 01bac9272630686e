"""Lets a ProactorEventLoop, the default on Windows, report when a socket is ready."""

import asyncio
import socket
from collections.abc import Callable
from contextlib import closing
from typing import Any

_WRITE_INTERVAL = 0.005  # a socket is rarely full, so polling is enough


class _Borrowed(socket.socket):
    """Another socket's handle. The loop uses WSARecv for this type, and ReadFile for others."""

    def __init__(self, owner: Any) -> None:
        super().__init__(fileno=owner.fileno())
        self._owner = owner

    def __del__(self) -> None:
        self.detach()


class Selector:
    """Provides the loop's missing add_reader and add_writer for one socket.

    A read of zero bytes completes when data arrives, and consumes none. It runs without an
    asyncio.Task, which the program could await or cancel. Only the loop refers to the callbacks.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, sock: Any) -> None:
        self._loop = loop
        self._socket = _Borrowed(sock)
        self._read: asyncio.Future[bytes] | None = None
        self._writing = False

    def add_reader(self, descriptor: int, callback: Callable[[], object]) -> None:
        def completed(read: asyncio.Future[bytes]) -> None:
            if not read.cancelled():
                read.exception()  # the callback's own read reports it
            try:
                if self._read is read:
                    callback()
            finally:
                if self._read is read:
                    self.add_reader(descriptor, callback)

        self._read = self._start_read()
        self._read.add_done_callback(completed)

    def _start_read(self) -> asyncio.Future[bytes]:
        read: asyncio.Future[bytes]
        try:
            with closing(self._loop.sock_recv(self._socket, 0)) as operation:
                read = operation.send(None)
        except StopIteration, OSError:  # it has already completed
            read = self._loop.create_future()
            read.set_result(b"")
        return read

    def remove_reader(self, descriptor: int) -> None:
        read, self._read = self._read, None
        if read:
            read.cancel()

    def add_writer(self, descriptor: int, callback: Callable[[], object]) -> None:
        self._writing = True
        self._loop.call_later(_WRITE_INTERVAL, self._poll, callback)

    def _poll(self, callback: Callable[[], object]) -> None:
        if self._writing:
            self._loop.call_later(_WRITE_INTERVAL, self._poll, callback)
            callback()

    def remove_writer(self, descriptor: int) -> None:
        self._writing = False
