"""A reusable lock with the interface of threading.Lock."""

import threading
from collections.abc import Callable

from .._errors import LockError, LockHeld, LockLost
from .._status import Status
from ._handles import Held


class Mutex:
    """The result of mutex: an exclusive lock with the methods of threading.Lock.

    Threads can share it. A copy and a forked child have its name and settings, and hold nothing.
    """

    def __init__(self, name: str, acquire: Callable[..., Held], who: Callable[[str], Status]):
        self._name, self._acquire, self._who = name, acquire, who
        # Each hold's thread. A lost hold stays until it is released, beside its successor.
        self._holds: dict[Held, int] = {}

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self._name, self._acquire, self._who)

    @property
    def held(self) -> Held | None:
        """The Held that release would end, for its fence and check, or None."""
        holds = [held for held in self._holds.copy() if not held._hold.agent.process.inherited]
        own = [held for held in holds if self._holds.get(held) == threading.get_ident()]
        return (own or holds)[0] if holds else None  # the oldest, because it may be a lost one

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        """Wait up to timeout seconds for the lock, or try once if blocking is false.

        It returns False only if the lock is held, also by the calling thread. An outage raises
        Unavailable. Without a limit, a wait that is known to deadlock raises LockHeld.
        """
        if timeout != -1 and not blocking:
            raise ValueError("a call with blocking=False cannot have a timeout")
        unlimited = blocking and (timeout == -1 or timeout >= threading.TIMEOUT_MAX)
        limit = timeout if blocking else 0
        thread = threading.get_ident()
        try:
            held = self._acquire(self._name, wait=float("inf") if unlimited else limit)
            self._holds[held] = thread
        except LockHeld:
            if unlimited:  # such a caller does not check the result
                raise
            return limit > 0 and self.acquire(blocking=False)  # a wait can end during an outage
        if held._hold.grant.get("shared"):
            self.release()
            raise LockError(f"{self._name!r} is configured as a semaphore: use another name")
        return True

    def release(self) -> None:
        """Release the lock from any thread. Raise LockLost if lost, or RuntimeError if not held."""
        held = self.held
        if held is None or self._holds.pop(held, None) is None:
            raise RuntimeError(f"this mutex does not hold {self._name!r}: call acquire first")
        held.release()

    def locked(self) -> bool:
        """Report whether any process holds the lock. It asks the store."""
        return bool(self._who(self._name).holders)

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            self.release()
        except LockLost:
            if error is None:  # otherwise the loss is only logged
                raise
