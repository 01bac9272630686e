"""Decides when a block is stopped: in which step, and how often."""

import weakref
from abc import ABC, abstractmethod

from .._system import _platform

CLEANUP_TIME = 3.0
INTERVAL = 0.05

# The second step gets this share of the time in which the lease protects the block, up to a limit.
_SECOND_STEP_SHARE = 0.3
_LONGEST_SECOND_STEP = 1.5

MESSAGE = "a redlatch lock was lost"


class Stopper(ABC):
    """Stops a block again and again until it exits, because ordinary code can swallow an exception.

    The exception exists while a finally or except clause handles it, and that clause gets
    CLEANUP_TIME. Once it no longer exists, it was swallowed and the work is continuing.
    """

    finished = False  # the block has exited
    _second_step_at = 0.0
    _latest: weakref.ref[object] | None = None
    _raised_at = 0.0

    def fire(self, stop_by: float) -> None:
        """Start stopping the block, which its lease protects until stop_by. Any thread may call."""
        time_left = max(stop_by - _platform.now(), 0.0)
        self._second_step_at = stop_by - min(time_left * _SECOND_STEP_SHARE, _LONGEST_SECOND_STEP)
        self._start(stop_by)

    @abstractmethod
    def _start(self, stop_by: float) -> None:
        """Begin the repetitions, without waiting."""

    def in_first_step(self) -> bool:
        """Report whether the block may be stopped only between two iterations."""
        return _platform.now() < self._second_step_at

    def due(self) -> bool:
        """Report whether work that is still running must be stopped at its step's next point."""
        handling = self._latest is not None and self._latest() is not None
        return not handling or _platform.now() - self._raised_at >= CLEANUP_TIME

    def track[T](self, part: T) -> T:
        """Record and return the exception that is about to be raised, or its argument.

        That ends the first step. A block that swallows the exception must not go on to commit.
        """
        self._second_step_at = 0.0
        self._latest, self._raised_at = weakref.ref(part), _platform.now()
        return part
