"""Finds the part of a stack that runs inside a block, and the application's frames in it."""

import weakref
from collections.abc import Iterable, Iterator
from types import CodeType, FrameType

from .. import _frames
from . import _bytecode, _libraries

_ENTER_METHODS = "__enter__", "__aenter__"
_GENERATOR = _frames.CO_GENERATOR | _frames.CO_ASYNC_GENERATOR


class Extent:
    """Recognizes the with statements that end a block, directly or through a wrapper.

    A list of frames begins with the innermost one, and ends with that of the with statement.
    """

    _exit_callbacks: weakref.ref[object] | None = None  # of the ExitStack that has the block

    def __init__(self, frame: FrameType | None, function: object = None) -> None:
        """frame enters the block. If it is redlatch's own, function is what the block calls."""
        self._function = function
        # By ID, because a reference to a frame would keep an abandoned block alive.
        self._entries: dict[int, tuple[CodeType, int]] = {}
        while frame:
            code = frame.f_code
            self._entries[id(frame)] = code, frame.f_lasti
            if code.co_name in _libraries.EXIT_STACK_METHODS:
                callbacks = _libraries.exit_callbacks(frame.f_locals.get("self"))
                self._exit_callbacks = None if callbacks is None else weakref.ref(callbacks)
            elif code.co_name not in _ENTER_METHODS and not _is_contextmanager(frame):
                break
            frame = frame.f_back

    def code(self) -> list[CodeType]:
        """Return the code that entered the block. It may be suspended, and so not on any stack."""
        return [code for code, _ in self._entries.values()]

    def includes(self, frame: FrameType, offset: int) -> bool:
        """Report whether an instruction of a frame is in the body of such a statement."""
        code, entry = self._entries.get(id(frame), (None, 0))
        if code is frame.f_code and _bytecode.of(code).is_in_statement(offset, entry):
            return True
        callbacks = self._exit_callbacks() if self._exit_callbacks else None
        if callbacks is None:
            return False
        variables = _bytecode.of(frame.f_code).with_variables(offset)
        stacks = (frame.f_locals.get(name) for name in variables)
        return any(_libraries.exit_callbacks(stack) is callbacks for stack in stacks)

    def select(self, stack: Iterable[FrameType]) -> list[FrameType]:
        """Return the frames of a stack that run in the block, or none if it is not running."""
        frames = []
        for frame in stack:
            frames.append(frame)
            if self.includes(frame, frame.f_lasti):
                return frames
        return []

    def application_frames(self, frames: list[FrameType]) -> list[FrameType]:
        """Omit the frames of libraries.

        The package that has the block is the application, even if it is installed as a library is.
        """
        if not frames:
            return []
        module = getattr(self._function, "__module__", None) or _frames.function(frames[-1])[0]
        application = _libraries.package_of(module)
        return [frame for frame in frames if not _libraries.is_library(frame, application)]


def stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers. Without the GIL, only the frame's own thread may do so."""
    while frame:
        yield frame
        frame = frame.f_back


def _is_contextmanager(frame: FrameType) -> bool:
    caller = frame.f_back if frame.f_code.co_flags & _GENERATOR else None
    return caller is not None and caller.f_code.co_name in _ENTER_METHODS
