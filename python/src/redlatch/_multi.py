"""The results of lock_all and acquire_all."""

from collections.abc import Mapping

from ._held import Held
from ._lock import Block
from ._protocol import Message


class HeldAll(Held):
    """Locks that were acquired together, and that are checked, renewed and released together.

    The loss of one is a loss of all. Its name, fence and digest are those of the lowest name.
    """

    @property
    def fences(self) -> Mapping[str, int]:
        """The fence of each lock, by name."""
        return {lock["name"]: int(lock["fence"]) for lock in self._locks()}

    def _locks(self) -> list[Message]:
        return list(self._hold.grant["locks"])


class LockAll(Block[HeldAll]):
    """The result of lock_all: a single-use context manager, or a decorator."""

    _handle = HeldAll
