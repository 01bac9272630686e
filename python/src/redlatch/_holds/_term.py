"""The block of an asynchronous leader's term."""

import sys
from contextlib import suppress
from contextvars import ContextVar

from .. import _frames
from .._agent._multiplexed import MultiplexedConnection
from .._stopping._cancel_term import Marker, TermCanceller
from ._blocks import Lock
from ._handles import Held


class Term(Lock):
    """The block of one term. The tasks that it starts inherit a marker in their context."""

    async def __aenter__(self) -> Held:
        self._use()
        marker: Marker = ContextVar("redlatch term")
        caller = sys._getframe().f_back
        self._canceller = self._leader = TermCanceller(marker, set(), caller, self._work)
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
