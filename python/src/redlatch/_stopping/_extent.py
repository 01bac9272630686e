"""Finds the part of a stack that runs inside a synchronous block."""

import weakref
from types import CodeType, FrameType

from .. import _frames
from . import _bytecode, _libraries


class Extent:
    """Recognizes the with statements that end a block, directly or through a wrapper."""

    _exit_callbacks: weakref.ref[object] | None = None  # of the ExitStack that has the block

    def __init__(self, frame: FrameType | None) -> None:
        # By ID, because a reference to a frame would keep an abandoned block alive.
        self.entries: dict[int, tuple[CodeType, int]] = {}
        while frame:
            code = frame.f_code
            self.entries[id(frame)] = code, frame.f_lasti
            if _libraries.enters_exit_stack(frame):
                callbacks = _libraries.exit_callbacks(frame.f_locals.get("self"))
                self._exit_callbacks = None if callbacks is None else weakref.ref(callbacks)
            elif code.co_name != "__enter__" and not _is_contextmanager(frame):
                break
            frame = frame.f_back

    def includes(self, frame: FrameType) -> bool:
        """Report whether a frame is executing the body of such a statement."""
        code, entry = self.entries.get(id(frame), (None, 0))
        if code is frame.f_code and _bytecode.of(code).is_in_statement(frame.f_lasti, entry):
            return True
        callbacks = self._exit_callbacks() if self._exit_callbacks else None
        if callbacks is None:
            return False
        variables = _bytecode.of(frame.f_code).with_variables(frame.f_lasti)
        return any(
            _libraries.exit_callbacks(frame.f_locals.get(name)) is callbacks for name in variables
        )


def _is_contextmanager(frame: FrameType) -> bool:
    caller = frame.f_back if frame.f_code.co_flags & _frames.CO_GENERATOR else None
    return caller is not None and caller.f_code.co_name == "__enter__"
