"""Runs a function in another thread, at the safe points of selected code.

The function can raise an exception, which the selected code then gets. Unlike with
PyThreadState_SetAsyncExc, it first sees exactly where the thread is.
"""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from types import CodeType, FrameType

from . import _bytecode

Callback = Callable[[FrameType], None]

_TOOL = 4  # Python reserves 0, 1, 2 and 5 for other kinds of tools
_INSTRUCTION = sys.monitoring.events.INSTRUCTION

_watches: dict[Callback, set[CodeType]] = {}


def watch(callback: Callback, code: set[CodeType]) -> None:
    """Select the code in which to call a function, instead of any earlier selection."""
    with suppress(ValueError):  # an earlier call has claimed it
        sys.monitoring.use_tool_id(_TOOL, "redlatch")
    sys.monitoring.register_callback(_TOOL, _INSTRUCTION, _on_instruction)
    earlier = _watches.get(callback, set())
    _watches[callback] = code
    for each in code:
        sys.monitoring.set_local_events(_TOOL, each, _INSTRUCTION)
    _deselect(earlier)


def unwatch(callback: Callback) -> None:
    """Stop calling a function."""
    _deselect(_watches.pop(callback, set()))


def _deselect(code: set[CodeType]) -> None:
    for each in code.difference(*_watches.copy().values()):
        sys.monitoring.set_local_events(_TOOL, each, 0)


def _on_instruction(
    code: CodeType, offset: int, is_finalizing: Callable[[], bool] = sys.is_finalizing
) -> object:
    if is_finalizing():  # globals may be gone
        return None
    frame = sys._getframe(1)
    if frame.f_lasti not in _bytecode.of(code).safe_points:
        return sys.monitoring.DISABLE
    for callback in _watches.copy():
        callback(frame)
    return None


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_watches.clear)
