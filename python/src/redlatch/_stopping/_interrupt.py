"""Interrupts a synchronous block whose lock was lost.

The exception is raised only while the block's with statement is on the stack and would catch it.
In the second step, a running thread gets it at a safe point: after a call, after an except clause,
or at the end of a loop's iteration. A signal also ends a blocking call on the main thread, and
gevent ends the wait of a greenlet. Another thread's wait for a subprocess ends when that process is
killed.
"""

import _signal  # type: ignore[import-not-found]  # signal is slow to import and to call
import sys
import threading
from contextlib import suppress
from types import CodeType, FrameType
from typing import Any

from .. import _frames
from .._errors import LockLost
from .._system import _platform, _threads
from . import _bytecode, _delegated, _extent, _libraries, _outcome, _tracing
from ._exceptions import FirstInterrupt, Interrupted
from ._first_step import FirstStep
from ._stopper import INTERVAL, MESSAGE, Stopper

_LONGEST_INTERVAL = 1.0
_LOSS_ERRORS = LockLost, Interrupted

# A call into a library gets this long to return. Any client can be left with an unread response.
LIBRARY_TIME = 1.0

# A blocking call ends at the second signal.
_INTERRUPTION_TIME = 2 * INTERVAL


class Interrupter(Stopper):
    """Raises Interrupted in the thread or greenlet that runs a block."""

    _handler: _Handler | None = None
    _greenlet: Any = None
    _has_interrupted = False
    _seen_code: frozenset[CodeType] = frozenset()
    _is_idle = False  # the latest signal did not find the block running
    _signaled_at: tuple[int, int] | None = None  # the ID and the offset of a frame
    _library_deadline = float("inf")  # of a call into a library; it only moves earlier

    def __init__(self, caller: FrameType | None, function: object = None) -> None:
        self._thread = threading.get_ident()
        self._extent = _extent.Extent(caller, function)
        self._handled_at_entry = id(sys.exception())
        if _libraries.uses_gevent():
            gevent = sys.modules["gevent"]
            self._greenlet, self._loop = gevent.getcurrent(), gevent.get_hub().loop
            return
        if self._thread == threading.main_thread().ident:
            self._handler = _Handler.install()

    def caused(self, error: BaseException | None) -> bool:
        """Report whether error is this block's interrupt, rather than an outer block's.

        A handler can wrap the first interrupt in an ordinary exception. A program that mistakes an
        interrupt for Ctrl-C must not report success, so its exit with status 0 counts too.
        """
        causes = [error]
        if _outcome.is_own_exit_with_zero(error):
            causes += _frames.chain(error)
        elif isinstance(error, Exception) and not isinstance(error, Interrupted):
            causes += (each for each in _frames.chain(error) if isinstance(each, FirstInterrupt))
        return any(isinstance(each, Interrupted) and each.interrupter is self for each in causes)

    def _start(self, stop_by: float) -> None:
        now = _platform.now()
        deadline = max(self._second_step_at, now) + LIBRARY_TIME
        if now < stop_by:  # the call must end before the next holder can begin
            deadline = min(deadline, stop_by - _INTERRUPTION_TIME)
        self._library_deadline = min(self._library_deadline, deadline)
        _threads.start(self._run_steps)

    def _run_steps(self) -> None:
        first_step = FirstStep(self._extent, self._between_iterations)
        while not self.finished and self.in_first_step():
            self._watch_loop(first_step)
            _platform.sleep(INTERVAL)
        first_step.end()

        pause = INTERVAL
        while not self.finished:
            self._interrupt_soon()
            _platform.sleep(pause)
            # Some C code, such as psycopg's, runs handlers only after a time without signals.
            pause = min(2 * pause, _LONGEST_INTERVAL) if self._is_idle else INTERVAL
        first_step.end()  # a callback that was running may have watched again
        _tracing.unwatch(self._at_safe_point)

    def _watch_loop(self, first_step: FirstStep) -> None:
        """Perform one repetition of the first step."""
        top = self._top_frame()
        if top is None:
            return
        if not self._can_walk():
            if not _tracing.is_own(top):
                first_step.probe(top)
            return
        frames = self._stack(top)
        first_step.watch(frames)
        self._stop_delegated_work(frames, self._handled_in_block())

    def _between_iterations(self, frames: list[FrameType]) -> None:
        if not self.finished and self._is_due(sys.exception()):
            self._watch(frames)  # for the end of a handler that swallows the interrupt
            raise self._next_interrupt()

    def _interrupt_soon(self) -> None:
        """Perform one repetition of the second step."""
        top = self._top_frame()
        if top is None:
            return
        frames = self._stack(top) if self._can_walk() else []
        handled = self._handled_in_block()
        self._watch(frames, top)
        self._stop_delegated_work(frames, handled)
        if self._greenlet is not None:
            self._loop.run_callback_threadsafe(self._throw)
        # Without the GIL, only the signal's handler can find delegated work.
        elif self._handler and (self._may_interrupt(handled) or not self._can_walk()):
            self._is_idle = True
            self._handler.send(self)

    def _top_frame(self) -> FrameType | None:
        if self._greenlet is not None:
            frame: FrameType | None = self._greenlet.gr_frame
            return frame
        return sys._current_frames().get(self._thread)

    def _can_walk(self) -> bool:
        """Report whether others can walk the block's stack. A running thread needs the GIL."""
        return sys._is_gil_enabled() or self._greenlet is not None

    def _handled_in_block(self) -> BaseException | None:
        """Return the exception that the block is handling, from outside its thread or greenlet."""
        if self._greenlet is None:
            return sys._current_exceptions().get(self._thread)
        # A greenlet does not show it, so assume that it handles an exception that still exists.
        latest = self._latest() if self._latest else None
        return latest if isinstance(latest, BaseException) else None

    def _watch(self, frames: list[FrameType], top: FrameType | None = None) -> None:
        """Watch the block's frames and its own code, which may be suspended, and the top frame.

        Code that has run in the block stays watched. Otherwise this thread and the block's would
        undo each other's selections, and without the GIL each change pauses all threads.
        """
        running = [frame.f_code for frame in frames if not _tracing.is_own(frame)]
        self._seen_code = self._seen_code.union(running)
        code = {*self._extent.code(), *self._seen_code}
        if top and not _tracing.is_own(top):
            code.add(top.f_code)
        _tracing.watch(self._at_safe_point, {each: _bytecode.of(each).safe_points for each in code})

    def _stack(self, frame: FrameType | None) -> list[FrameType]:
        """Return the frames from this one to the block's, or none if the block is not running."""
        frames = [] if self.finished else self._extent.select(_extent.stack(frame))
        # A signal or a trace can arrive during another one.
        return [] if any(each.f_globals is globals() for each in frames) else frames

    def _stop_delegated_work(self, frames: list[FrameType], handled: BaseException | None) -> None:
        """Stop the subprocess, or the executor's queue, for which the frames are waiting.

        Work that the block starts during its cleanup continues.
        """
        work = _libraries.awaited_work(frames)
        if work is None:
            return
        is_leaving = isinstance(handled, _LOSS_ERRORS) and _libraries.is_leaving(frames, handled)
        is_protected = _libraries.is_fragile(work.callers, self._extent.application_frames(frames))
        is_second_step = not self.in_first_step()
        is_due = is_second_step and not is_protected and self._is_due(handled)
        if work.executor is not None:
            if is_due or is_leaving:
                _delegated.cancel_queue(work.executor)
        elif is_due:
            self._library_deadline = 0.0  # the interrupt must precede a CalledProcessError
            _delegated.kill(work.process)
        elif is_leaving and is_second_step:
            _delegated.kill(work.process)

    def _at_safe_point(self, frame: FrameType) -> None:
        handled = sys.exception()
        ends = _bytecode.of(frame.f_code).handler_ends
        is_latest = self._latest is not None and handled is self._latest()
        if is_latest and frame.f_lasti in ends.last:
            handled = None  # the handler is about to swallow it
        frames = self._stack(frame) if self._may_interrupt(handled) else []
        if not frames or not self._is_due(handled):
            return
        is_fragile = _libraries.is_fragile(frames, self._extent.application_frames(frames))
        self._watch(frames)
        if not (self._awaits_library(frames) or is_fragile):
            ends_handler = frame.f_lasti in ends.after or frame.f_lasti in ends.last
            raise self._next_interrupt(for_outer_handlers=ends_handler)

    def on_signal(self, frame: FrameType) -> None:
        """End a blocking call, which is at the same place for two signals.

        So is the tracer, which runs for each instruction of the watched code.
        """
        frames = self._stack(frame)
        if not frames:
            return
        previous, self._signaled_at = self._signaled_at, (id(frame), frame.f_lasti)
        self._is_idle = False
        self._watch(frames)
        is_tracing = any(map(_tracing.is_own, frames))
        if previous != self._signaled_at or is_tracing:
            return
        self._stop_delegated_work(frames, sys.exception())
        if _libraries.must_return(frames) or not self._is_due(sys.exception()):
            return
        if not self._awaits_library(frames):
            raise self._next_interrupt()

    def _throw(self) -> None:
        frames = self._stack(self._greenlet.gr_frame)
        if frames and self.due() and not self._awaits_library(frames):
            self._greenlet.throw(self._next_interrupt())

    def _awaits_library(self, frames: list[FrameType]) -> bool:
        """Report whether an interrupt that is due must wait for a library's call to return."""
        caller = next((each for each in frames if not _libraries.is_gevent(each)), None)
        is_library = caller not in self._extent.application_frames(frames)
        return is_library and _platform.now() < self._library_deadline

    def _is_due(self, handled: BaseException | None) -> bool:
        """Like _may_interrupt, for a block that is known to be running."""
        # A check or another block may have reported the loss. Its cleanup gets the same time.
        is_new = self._latest is None and id(handled) != self._handled_at_entry
        if is_new and isinstance(handled, _LOSS_ERRORS):
            self.track(handled)
        return self._may_interrupt(handled)

    def _may_interrupt(self, handled: BaseException | None) -> bool:
        """Like due, but also notice a handler that has kept the first interrupt and continued."""
        is_handling = handled is not None and id(handled) != self._handled_at_entry
        is_kept = self._latest is not None and isinstance(self._latest(), FirstInterrupt)
        return self.due() or (is_kept and not is_handling)

    def _next_interrupt(self, for_outer_handlers: bool = False) -> Interrupted:
        """Return the exception to raise.

        One that replaces a swallowed interrupt is ordinary too, so that an outer handler can still
        roll back. The handler that has swallowed cannot catch it, so the block still unwinds.
        """
        is_ordinary = for_outer_handlers or not self._has_interrupted
        interrupt = (FirstInterrupt if is_ordinary else Interrupted)(MESSAGE)
        interrupt.interrupter = self
        self._has_interrupted = True
        self._signaled_at = None
        self._library_deadline = 0.0  # a library that retries would repeat its request
        return self.track(interrupt)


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
