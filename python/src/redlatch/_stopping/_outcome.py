"""Interprets the exception that ends a block."""

import _signal  # type: ignore[import-not-found]  # signal is slow to import
import os
from contextlib import suppress
from types import FrameType

from .. import _frames
from .._protocol import Message
from . import _libraries
from ._exceptions import is_interruption

_MAX_REASON = 500


def failure(error: BaseException, keeps_text: bool) -> Message:
    """Return the fields that release a lock after an exception. Its text can contain a secret."""
    reason = type(error).__name__
    for frame, line in _frames.traceback(error):
        if _frames.package(frame) != "redlatch":
            reason += f" at {os.path.basename(frame.f_code.co_filename)}:{line}"
            break
    if keeps_text:
        with suppress(Exception):  # __str__ can raise
            if text := str(error).strip():
                reason += f": {text[:_MAX_REASON]}"
    reason = reason.encode(errors="replace").decode()
    return {"failed": True, "interrupted": is_interruption(error), "reason": reason}


def is_successful_exit(error: BaseException | None) -> bool:
    """Report whether the work itself exited with 0. A signal handler's exit interrupts the work.

    An exit is no success either if it handles an interruption, such as KeyboardInterrupt.
    """
    return is_own_exit_with_zero(error) and not any(map(_comes_from_outside, _frames.chain(error)))


def is_own_exit_with_zero(error: BaseException | None) -> bool:
    """Like is_successful_exit, but ignore the exception that the exit handles."""
    if not isinstance(error, SystemExit) or error.code not in (None, 0):
        return False
    return not _comes_from_outside(error)


def _comes_from_outside(error: BaseException) -> bool:
    """Report whether an exception was raised by something other than the work."""
    if is_interruption(error):
        return True
    frames = [frame for frame, _ in _frames.traceback(error)]
    if any(_abandons_task(frame, error) for frame in frames):
        return True
    return any(map(_is_outside_call, frames, [*frames[1:], None], strict=False))


def _abandons_task(frame: FrameType, error: BaseException) -> bool:
    """Report whether a frame of asyncio runs a task that did not raise the error.

    A signal handler of an event loop often starts another task, which exits.
    """
    if not _libraries.runs_event_loop(frame):
        return False
    import asyncio

    for task in frame.f_locals.values():
        if isinstance(task, asyncio.Task):
            return not task.done() or task.cancelled() or task.exception() is not error
    return False


def _is_outside_call(caller: FrameType, frame: FrameType | None) -> bool:
    """Report whether a step of a traceback is not a call by the work. frame is None at its end."""
    if _libraries.is_gevent(caller):  # another greenlet has thrown the exception
        return True
    if _libraries.runs_callback(caller):
        return frame is None or not frame.f_code.co_flags & _frames.CO_COROUTINE  # not a task
    return frame is not None and _is_signal_handler(caller, frame)


def _is_signal_handler(caller: FrameType, frame: FrameType) -> bool:
    """Report whether a frame has received the frame that it interrupted, or runs a handler."""
    for value in frame.f_locals.values():
        arguments = value if type(value) is tuple else (value,)
        if any(argument is caller for argument in arguments):
            return True
    handlers = map(_signal.getsignal, range(1, _signal.NSIG))
    return any(getattr(handler, "__code__", None) is frame.f_code for handler in handlers)
