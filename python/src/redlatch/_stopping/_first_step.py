"""Finds the moment between two iterations of a block's outermost loop.

That loop can be in the block, or in a function that the block calls. A library's loop does not
count, because its iterations are parts of one request.
"""

from collections.abc import Callable
from types import FrameType

from . import _bytecode, _extent, _libraries, _tracing
from ._bytecode import Loop
from ._extent import Extent


class FirstStep:
    """Calls stop in the block's own thread, when one iteration has ended and another is to begin.

    stop receives the block's frames.

    A loop's first iteration follows no other. A retry loop that succeeds is therefore not stopped.
    """

    def __init__(self, extent: Extent, stop: Callable[[list[FrameType]], None]) -> None:
        self._extent = extent
        self._stop = stop
        self._repeating: set[tuple[int, int]] = set()  # a frame's ID, and its loop's start

    def watch(self, frames: list[FrameType]) -> None:
        """Trace the outermost loop of the block's frames, or else each loop that may become it.

        Nothing else is traced, so the current item continues at its usual speed.
        """
        if outermost := self._outermost_loop(frames):
            frame, loop = outermost
            points = {frame.f_code: loop.points}
        else:
            running = [frame.f_code for frame in self._extent.application_frames(frames)]
            candidates = *running, *self._extent.code()
            points = {code: _bytecode.of(code).loop_points for code in candidates}
        _tracing.watch(self._at_point, points)

    def probe(self, top: FrameType) -> None:
        """Make a thread call watch at its next instruction, because no other can walk its stack."""
        code = top.f_code, *self._extent.code()  # a suspended block can be resumed at any time
        _tracing.watch(self._on_probe, {each: _bytecode.of(each).offsets for each in code})

    def end(self) -> None:
        """Stop tracing."""
        _tracing.unwatch(self._on_probe)
        _tracing.unwatch(self._at_point)

    def _on_probe(self, frame: FrameType) -> None:
        if frames := self._extent.select(_extent.stack(frame)):
            self.watch(frames)
            _tracing.unwatch(self._on_probe)

    def _at_point(self, frame: FrameType) -> None:
        position = id(frame), frame.f_lasti
        has_repeated = position in self._repeating
        self._repeating.discard(position)
        # The jump itself is no place for an exception, because it can lack the loop's handlers.
        for loop in _bytecode.of(frame.f_code).loops:
            if frame.f_lasti in loop.jumps:
                self._repeating.add((id(frame), loop.start))
        if not has_repeated:
            return
        frames = self._extent.select(_extent.stack(frame))
        if self._is_between_iterations(frames):
            self._stop(frames)

    def _is_between_iterations(self, frames: list[FrameType]) -> bool:
        outermost = self._outermost_loop(frames)
        if outermost is None:
            return False
        frame, loop = outermost
        is_at_start = frame is frames[0] and frame.f_lasti == loop.start
        application = self._extent.application_frames(frames)
        return is_at_start and not _libraries.is_fragile(frames, application)

    def _outermost_loop(self, frames: list[FrameType]) -> tuple[FrameType, Loop] | None:
        for frame in reversed(self._extent.application_frames(frames)):
            for loop in _bytecode.of(frame.f_code).loops:
                is_in_block = frame is not frames[-1] or self._extent.includes(frame, loop.start)
                if is_in_block and frame.f_lasti in loop.body:
                    return frame, loop
        return None
