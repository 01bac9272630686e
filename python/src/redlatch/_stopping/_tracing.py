"""Runs a function in another thread, at selected instructions.

The function can raise an exception, which the selected code then gets. Unlike with
PyThreadState_SetAsyncExc, it first sees exactly where the thread is.
"""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from types import CodeType, FrameType

from .. import _frames

Callback = Callable[[FrameType], None]
Points = dict[CodeType, frozenset[int]]  # the offsets of instructions

_TOOL = 4  # Python reserves 0, 1, 2 and 5 for other kinds of tools
_INSTRUCTION = sys.monitoring.events.INSTRUCTION

_PACKAGE = __name__.rpartition(".")[0]
_NOWHERE: frozenset[int] = frozenset()

_watches: dict[Callback, Points] = {}
_restarts = 0  # how often disabled instructions have been enabled again


def watch(callback: Callback, points: Points) -> None:
    """Select the instructions before which to call a function, instead of any earlier selection."""
    earlier = _watches.get(callback, {})
    _watches[callback] = points = {code: offsets for code, offsets in points.items() if offsets}
    for code, offsets in points.items():
        # Without the GIL, each change pauses all threads.
        if not offsets <= earlier.get(code, _NOWHERE):
            _select(code)
    _deselect(earlier)


def _select(code: CodeType) -> None:
    """Trace each instruction of the code, including those that were disabled."""
    global _restarts
    _restarts += 1
    with suppress(ValueError):  # an earlier call has claimed it
        sys.monitoring.use_tool_id(_TOOL, "redlatch")
    sys.monitoring.register_callback(_TOOL, _INSTRUCTION, _on_instruction)
    if sys.monitoring.get_local_events(_TOOL, code):
        sys.monitoring.restart_events()
    else:
        sys.monitoring.set_local_events(_TOOL, code, _INSTRUCTION)


def is_own(frame: FrameType) -> bool:
    """Report whether a frame is in this package, whose code must not be selected."""
    return _frames.function(frame)[0].startswith(_PACKAGE)


def unwatch(callback: Callback) -> None:
    """Stop calling a function."""
    _deselect(_watches.pop(callback, {}))


def _deselect(points: Points) -> None:
    for code in set(points).difference(*_watches.copy().values()):
        sys.monitoring.set_local_events(_TOOL, code, 0)
        is_wanted_again = any(code in each for each in _watches.copy().values())
        if is_wanted_again:  # by another thread
            _select(code)


def _on_instruction(
    code: CodeType, offset: int, is_finalizing: Callable[[], bool] = sys.is_finalizing
) -> object:
    if is_finalizing():  # globals may be gone
        return None
    restarts = _restarts
    watches = _watches.copy().items()
    callbacks = [callback for callback, points in watches if offset in points.get(code, _NOWHERE)]
    for callback in callbacks:
        callback(sys._getframe(1))
    is_unwanted = not callbacks and restarts == _restarts  # a new selection may include it
    return sys.monitoring.DISABLE if is_unwanted else None


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_watches.clear)
