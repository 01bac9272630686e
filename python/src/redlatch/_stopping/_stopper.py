"""Repeats the exception that stops a block. Ordinary code can swallow it."""

import weakref
from abc import ABC, abstractmethod

from .._system import _platform

CLEANUP_TIME = 3.0
INTERVAL = 0.05


class Stopper(ABC):
    """Decides when to repeat the exception that stops a block.

    The exception exists while a finally or except clause handles it, and that clause gets
    CLEANUP_TIME. Once it no longer exists, it was swallowed and the work is continuing.
    """

    finished = False  # the block has exited
    _latest: weakref.ref[object] | None = None
    _raised_at = 0.0

    @abstractmethod
    def fire(self) -> None:
        """Start stopping the block. It can be called from any thread."""

    def due(self) -> bool:
        """Report whether work that is still running must be stopped now."""
        handling = self._latest is not None and self._latest() is not None
        return not handling or _platform.now() - self._raised_at >= CLEANUP_TIME

    def track[T](self, part: T) -> T:
        """Record and return the exception that is about to be raised, or its argument."""
        self._latest, self._raised_at = weakref.ref(part), _platform.now()
        return part
