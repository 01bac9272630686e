"""Reports waits, holds and cached calls to a client's on_event callback."""

from collections.abc import Callable
from typing import Literal, NamedTuple

from . import _log
from ._system import _platform

Kind = Literal["acquired", "refused", "released", "lost", "hit", "miss"]


class Event(NamedTuple):
    """The end of a wait, a hold or a cached call, which a `Client` reports to `on_event`.

    ```python
    redlatch.configure(on_event=lambda event: print(event.kind, event.name))

    with redlatch.lock("deploy"):  # prints: acquired deploy
        pass
    ```

    When `once` or `fill` finds an earlier result in the lock store, it takes no lock. The event is
    then `"refused"`, with the error `AlreadyDone`.

    A call of `cached` or `fill` is a miss if it runs the load or raises an exception. Otherwise it
    is a hit, even if it waited for another caller's load. A nested `reentrant` call has no event.
    """

    kind: Literal["acquired", "refused", "released", "lost", "hit", "miss"]
    """A wait ends as acquired or refused, a hold as released or lost, and a call as hit or miss."""
    name: str
    """The name of the lock or the cache entry."""
    seconds: float
    """How long the wait, the hold or the call lasted."""
    error: BaseException | None = None
    """Why the lock was refused or lost, or the exception that ended the block or the call."""


OnEvent = Callable[[Event], object]


class Timer:
    """Measures one wait, hold or call, and reports its end once."""

    def __init__(self, callback: OnEvent, name: str) -> None:
        self._callbacks = [callback]  # pop is atomic, and a loss can race with the release
        self._name = name
        self._started = _platform.now()

    def stop(self, kind: Kind, error: BaseException | None = None) -> None:
        """Call the callback, unless the timer was already stopped."""
        try:
            callback = self._callbacks.pop()
        except IndexError:
            return
        try:
            callback(Event(kind, self._name, _platform.now() - self._started, error))
        except Exception:
            _log.warning("on_event failed for lock %r", self._name, exc_info=True)
