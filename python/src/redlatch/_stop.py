"""Stops work whose lock was lost: by interrupt, by cancellation or by killing the process."""

import os
import signal
import sys
import threading
import time
from types import FrameType

from . import _threads

_RESEND_INTERVAL = 0.05


def kill() -> None:
    """Kill this process. The agent does that first, unless it has exited or is frozen."""
    os.kill(os.getpid(), signal.SIGKILL)
    os._exit(128 + signal.SIGKILL)  # process 1 ignores its own SIGKILL


class Interrupted(BaseException):
    """Unwinds a block past `except Exception`. The block's exit converts it to LockLost."""


class Interrupter:
    """Raises Interrupted in a block on the main thread.

    Only a real signal ends a blocking system call. SIGURG is rarely used and ignored by default.
    """

    def __init__(self) -> None:
        if threading.current_thread() is not threading.main_thread():
            raise ValueError("on_lost='interrupt' works only on the main thread: use a callback")
        if (monkey := sys.modules.get("gevent.monkey")) and monkey.is_module_patched("threading"):
            raise ValueError("on_lost='interrupt' does not work with gevent: use a callback")
        self._thread = threading.get_ident()
        self.entered = False
        self.finished = False
        handler = signal.getsignal(signal.SIGURG)
        if not isinstance(handler, _Handler):
            handler = _Handler(handler)
            signal.signal(signal.SIGURG, handler)
        self._handler = handler

    def fire(self) -> None:
        """Interrupt the block. It can be called from any thread."""
        _threads.start(self._signal)

    def _signal(self) -> None:
        # The signal is repeated because the handler may defer it, and because a signal that arrives
        # just before a system call does not interrupt that call.
        self._handler.due.append(self)
        while not self.finished:
            signal.pthread_kill(self._thread, signal.SIGURG)
            time.sleep(_RESEND_INTERVAL)
        self._handler.due.remove(self)

    def caused(self, error: BaseException | None) -> bool:
        """Report whether error is this block's interrupt, rather than an outer block's."""
        return isinstance(error, Interrupted) and error.args[0] is self


class _Handler:
    """The signal handler for all blocks. It passes other signals to the previous handler."""

    def __init__(self, previous: object) -> None:
        self.due: list[Interrupter] = []
        self._previous = previous

    def __call__(self, number: int, frame: FrameType | None) -> None:
        if not self.due and callable(self._previous):
            self._previous(number, frame)
        if frame and frame.f_code.co_name in ("__enter__", "__exit__", "__del__"):
            return  # the with statement might not see an exception that is raised here
        for block in self.due.copy():
            if block.entered and not block.finished:
                block.finished = True
                raise Interrupted(block)


class Canceller:
    """Cancels the current task, and tells that cancellation from others as asyncio.timeout does."""

    def __init__(self) -> None:
        import asyncio

        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("async with requires an asyncio task")
        self._task = task
        self._cancelled = False
        self._finished = False
        if sys.version_info >= (3, 11):
            self._earlier_requests = task.cancelling()

    def fire(self) -> None:
        """Cancel the block. It can be called from any thread."""
        self._task.get_loop().call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        if not self._finished:
            self._cancelled = self._task.cancel()

    def loop_running(self) -> bool:
        """Report whether the block's event loop is running."""
        return self._task.get_loop().is_running()

    def finish(self, error: BaseException | None) -> bool:
        """End the block, and report whether error is a cancellation that only fire requested."""
        import asyncio

        self._finished = True
        if not self._cancelled:
            return False
        if sys.version_info >= (3, 11) and self._task.uncancel() > self._earlier_requests:
            return False
        return isinstance(error, asyncio.CancelledError)
