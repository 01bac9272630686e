"""Keeps a converted lock until the Django transactions in which its holder wrote have ended."""

from .. import _deferral
from .._agent._blocking import run
from ._hold import Hold, SharedConnection


class Deferral(_deferral.Deferral):
    """The release of a converted lock. As with redis-py, its loss stops nothing."""

    def __init__(self, name: object, place: object, hold: Hold, is_renewed: bool) -> None:
        super().__init__(name)
        self.place = place  # the server and the key
        self.hold = hold
        self.is_renewed = is_renewed

    def is_in_use(self) -> bool:
        return self.hold.lease is not None

    def release(self) -> None:
        try:
            if self.hold.usable():
                run(self.hold.release(SharedConnection))
        finally:
            self.hold.cancel()


def find_kept(deferrals: list[_deferral.Deferral], place: object) -> Deferral | None:
    """Return the deferred release of the lock in a place, or None."""
    for deferral in reversed(deferrals):
        if isinstance(deferral, Deferral) and deferral.place == place and deferral.is_idle():
            return deferral
    return None
