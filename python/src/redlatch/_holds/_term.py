"""Ends an asynchronous leader's tasks with its term.

asyncio.wait does not pass a cancellation on to its tasks. A leader that waits for "work or
shutdown" would leave its work running beside the next leader.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from contextvars import Context, ContextVar
from types import FrameType
from typing import Any

from .. import _frames
from .._agent._multiplexed import MultiplexedConnection
from . import _stop
from ._awaiting import awaited_tasks, suspended_frames, tasks_passed_to_wait
from ._blocks import Lock
from ._handles import Held

_Marker = ContextVar[Context]  # its value is the leader's own context


class Term(Lock):
    """The block of one term. The tasks that it starts inherit a marker in their context."""

    async def __aenter__(self) -> Held:
        self._use()
        marker: _Marker = ContextVar("redlatch term")
        self._canceller = self._leader = _TermCanceller(marker, set())
        held = await self._enter(MultiplexedConnection, self._canceller)
        self._token = marker.set(self._leader._task.get_context())
        return held

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        with suppress(ValueError):  # a destroyed task exits its blocks in another context
            self._token.var.reset(self._token)
        if self._leader.loop_running():
            self._leader.record_waits(frame for frame, _ in _frames.traceback(error))
            self._leader.cancel_left_behind()
        await super().__aexit__(kind, error, traceback)


class _TermCanceller(_stop.Canceller):
    """Cancels a task of a term, and afterwards those that it leaves behind in asyncio.wait.

    The task gets the first chance to stop them, because a second cancellation would interrupt
    their cleanup.
    """

    def __init__(
        self,
        marker: _Marker,
        canceled: set[asyncio.Task[Any]],
        task: asyncio.Task[Any] | None = None,
    ) -> None:
        super().__init__(task)
        self._marker = marker
        self._canceled_in_term = canceled
        self._left_behind: set[asyncio.Task[Any]] = set()

    def _cancel(self) -> None:
        if not self.finished:
            for task in self._task, *awaited_tasks(self._task):
                self.record_waits(suspended_frames(task))
        super()._cancel()

    def record_waits(self, frames: Iterable[FrameType]) -> None:
        """Remember the term's own tasks for which the frames are waiting in asyncio.wait."""
        self._left_behind.update(filter(self._began_in_term, tasks_passed_to_wait(frames)))

    def cancel_left_behind(self, _: object = None) -> None:
        """Start canceling the recorded tasks."""
        for task in self._left_behind - self._canceled_in_term:
            self._canceled_in_term.add(task)
            canceller = _LeftBehindCanceller(self._marker, self._canceled_in_term, task)
            task.add_done_callback(canceller.cancel_left_behind)
            is_cleaning_up = task.cancelling() > 0
            if is_cleaning_up:
                task.get_loop().call_later(_stop.CLEANUP_TIME, canceller._cancel)
            else:
                canceller._cancel()

    def _began_in_term(self, task: asyncio.Task[Any]) -> bool:
        context = task.get_context()
        # An older task can share the leader's context, but cannot have a copy with the marker.
        return self._marker in context and context[self._marker] is not context


class _LeftBehindCanceller(_TermCanceller):
    """Cancels a task only while that would not also cancel a task from outside the term."""

    def _cancel(self, _: object = None) -> None:
        for task in self._task, *self._children:
            for awaited in awaited_tasks(task):
                if not (awaited.done() or self._began_in_term(awaited)):
                    awaited.add_done_callback(self._cancel)
                    return
        super()._cancel()
