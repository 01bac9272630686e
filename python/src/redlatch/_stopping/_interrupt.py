"""Interrupts a synchronous block whose lock was lost.

The exception is raised only while the block's with statement is on the stack and would catch it.
A running thread gets it at a safe point: after a call, or at the end of a loop's iteration. A
signal also ends a blocking call on the main thread, and gevent ends the wait of a greenlet. Another
thread's wait for a subprocess ends when that process is killed.
"""

import _signal  # type: ignore[import-not-found]  # signal is slow to import and to call
import sys
import threading
from contextlib import suppress
from types import FrameType
from typing import Any

from .. import _frames
from .._errors import LockLost
from .._system import _platform, _threads
from . import _libraries, _outcome, _tracing
from ._extent import Extent
from ._stopper import INTERVAL, Stopper

_LONGEST_INTERVAL = 1.0


class Interrupted(KeyboardInterrupt):
    """Unwinds a block past `except Exception`. The block's exit converts it to LockLost.

    It is a KeyboardInterrupt because psycopg cancels its query only for that exception.
    """


class Interrupter(Stopper):
    """Raises Interrupted in the thread or greenlet that runs a block."""

    _handler: _Handler | None = None
    _greenlet: Any = None
    _is_idle = False  # the latest signal did not find the block running
    _signaled_at: tuple[int, int] | None = None  # the ID and the offset of a frame

    def __init__(self, caller: FrameType | None) -> None:
        self._thread = threading.get_ident()
        self._extent = Extent(caller)
        self._handled_at_entry = id(sys.exception())
        if _libraries.uses_gevent():
            gevent = sys.modules["gevent"]
            self._greenlet, self._loop = gevent.getcurrent(), gevent.get_hub().loop
            return
        if self._thread == threading.main_thread().ident:
            self._handler = _Handler.install()

    def fire(self) -> None:
        _threads.start(self._repeat)

    def caused(self, error: BaseException | None) -> bool:
        """Report whether error is this block's interrupt, rather than an outer block's.

        A program that mistakes the interrupt for Ctrl-C must not report success, so its exit with
        status 0 counts too.
        """
        causes = _frames.chain(error) if _outcome.is_own_exit_with_zero(error) else [error]
        return any(isinstance(each, Interrupted) and each.args[0] is self for each in causes)

    def _repeat(self) -> None:
        pause = INTERVAL
        while not self.finished:
            if self._greenlet is not None:
                self._loop.run_callback_threadsafe(self._throw)
            elif self.due() and (frame := sys._current_frames().get(self._thread)):
                # Without the GIL, only a thread itself can walk its stack.
                can_walk = sys._is_gil_enabled() and not self._handler
                frames = self._stack(frame) if can_walk else []
                self._watch(frames or [frame])
                self._kill_subprocess(frames)
                del frame, frames
                if self._handler:
                    self._is_idle = True
                    self._handler.send(self)
            _platform.sleep(pause)
            # Some C code, such as psycopg's, runs handlers only after a time without signals.
            pause = min(2 * pause, _LONGEST_INTERVAL) if self._is_idle else INTERVAL
        _tracing.unwatch(self._at_safe_point)

    def _watch(self, frames: list[FrameType]) -> None:
        """Watch the frames, and also the block's own code, which may be suspended."""
        code = {code for code, _ in self._extent.entries.values()}
        _tracing.watch(self._at_safe_point, code.union(frame.f_code for frame in frames))

    def _stack(self, frame: FrameType | None) -> list[FrameType]:
        """Return the frames from this one to the block's, or none if the block is not running."""
        frames = []
        while frame and not self.finished:
            if frame.f_globals is globals():  # a signal or a trace has arrived during another one
                break
            frames.append(frame)
            if self._extent.includes(frame):
                return frames
            frame = frame.f_back
        return []

    def _kill_subprocess(self, frames: list[FrameType]) -> None:
        """End the wait of subprocess.run or call, which kill their process for any exception."""
        if any(map(_libraries.is_fragile, frames)):
            return
        for each in frames:
            variable = _libraries.PROCESS_VARIABLES.get(_frames.function(each))
            process = each.f_locals.get(variable) if variable else None
            if process and self._is_due(sys._current_exceptions().get(self._thread)):
                with suppress(OSError):  # it can belong to another user, as with sudo
                    process.kill()

    def _at_safe_point(self, frame: FrameType) -> None:
        frames = self._stack(frame) if self.due() else []
        if any(map(_libraries.is_fragile, frames)):
            self._watch(frames)
        elif frames:
            self._raise_if_due()

    def on_signal(self, frame: FrameType) -> None:
        """End a blocking call, which is at the same place for two signals.

        So is the tracer, which runs for each instruction of the watched code.
        """
        if frames := self._stack(frame):
            previous, self._signaled_at = self._signaled_at, (id(frame), frame.f_lasti)
            self._is_idle = False
            self._watch(frames)
            is_tracing = any(each.f_globals is vars(_tracing) for each in frames)
            is_blocked = previous == self._signaled_at and not is_tracing
            must_return = frame.f_code.co_name in _libraries.SPECIAL_METHODS or any(
                map(_libraries.is_fragile_client, frames)
            )
            if is_blocked and not must_return:
                self._raise_if_due()

    def _is_due(self, handled: BaseException | None) -> bool:
        # A check or another block may have reported the loss. Its cleanup gets the same time.
        is_new = self._latest is None and id(handled) != self._handled_at_entry
        if is_new and isinstance(handled, (LockLost, Interrupted)):
            self.track(handled)
        return self.due()

    def _raise_if_due(self) -> None:
        if self._is_due(sys.exception()):
            self._signaled_at = None
            raise self.track(Interrupted(self))

    def _throw(self) -> None:
        if self.due() and self._stack(self._greenlet.gr_frame):
            self._greenlet.throw(self.track(Interrupted(self)))


class _Handler:
    """The signal handler for all blocks. It passes other signals to the previous handler."""

    def __init__(self, previous: object) -> None:
        self.pending: set[Interrupter] = set()  # they have sent a signal since the last call
        self._previous = previous

    @staticmethod
    def install() -> _Handler | None:
        """Return the installed handler, or None if this interpreter cannot have one."""
        if _platform.INTERRUPT_SIGNAL is None:
            return None
        handler = _signal.getsignal(_platform.INTERRUPT_SIGNAL)
        if isinstance(handler, _Handler):
            return handler
        with suppress(ValueError):  # in a subinterpreter, as under mod_wsgi
            _signal.signal(_platform.INTERRUPT_SIGNAL, handler := _Handler(handler))
            return handler
        return None

    def send(self, block: Interrupter) -> None:
        """Make the main thread call the block's on_signal."""
        self.pending.add(block)
        _signal.pthread_kill(block._thread, _platform.INTERRUPT_SIGNAL)

    def __call__(self, number: int, frame: FrameType | None) -> None:
        blocks, self.pending = self.pending, set()
        if not blocks and callable(self._previous):
            self._previous(number, frame)
        for block in list(blocks):
            if frame:
                block.on_signal(frame)
