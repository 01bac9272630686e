"""The handles that a program uses for its acquired locks."""

from collections.abc import Callable

from . import _stop, _validate, _watch
from ._blocking import BlockingConnection, run
from ._claim import Duration, LossAction
from ._connection import Transport
from ._hold import Hold
from ._protocol import Message
from ._transport import multiplexed


class Held:
    """An acquired lock. It is renewed until it is released. Any thread or task may use it."""

    def __init__(self, hold: Hold) -> None:
        self._hold = hold

    @property
    def name(self) -> str:
        """The name of the lock."""
        return self._hold.claim.name

    @property
    def fence(self) -> int:
        """A number that increases with each grant, so a resource can reject earlier holders."""
        return self._hold.fence

    def __repr__(self) -> str:
        return f"<redlatch.{type(self).__name__} {self.name!r} fence={self.fence}>"

    def check(self) -> None:
        """Raise LockLost unless the lock is still held. It asks the agent, not the store."""
        run(self._hold.check(BlockingConnection))

    async def check_async(self) -> None:
        """The asynchronous form of check."""
        await self._hold.check(multiplexed())

    def renew(self, ttl: Duration | None = None) -> None:
        """Extend the lease to ttl from now, by default the current TTL.

        It never shortens the lease. The ttl must be at least twice the lock's margin.

        Raises LockLost, or Unavailable if the store does not respond. In the latter case the lock
        remains valid for the rest of its lease.
        """
        run(self._renew(BlockingConnection, ttl))

    async def renew_async(self, ttl: Duration | None = None) -> None:
        """The asynchronous form of renew."""
        await self._renew(multiplexed(), ttl)

    def release(self, *, failed: bool = False) -> None:
        """Release the lock, and raise LockLost if it was lost first.

        With failed, the job's history records a failure. A second call does nothing, and neither
        does a call in a forked child.
        """
        run(self._release(BlockingConnection, _validate.flag("failed", failed)))

    async def release_async(self, *, failed: bool = False) -> None:
        """The asynchronous form of release."""
        await self._release(multiplexed(), _validate.flag("failed", failed))

    def _start(
        self, transport: Transport, on_lost: LossAction, stop: Callable[[], object] | None = None
    ) -> None:
        """Register the actions for a loss, and start watching for one."""
        actions: list[Callable[[], object]] = []
        if on_lost == "kill":
            actions.append(_stop.kill)
        elif callable(on_lost):
            actions.append(lambda: on_lost(self))
        if stop:
            actions.append(stop)

        hold = self._hold
        try:
            hold.add_user(self, actions)
            if hold.stop_watching:  # reentered
                return
            if transport is BlockingConnection:
                _watch.in_thread(hold)
            else:
                _watch.in_task(hold, transport)
        except BaseException:
            self._abort()
            raise

    async def _renew(self, transport: Transport, ttl: Duration | None) -> None:
        ttl_ms = None if ttl is None else _validate.positive_duration("ttl", ttl)
        await self._hold.refresh(transport, "renew", ttl_ms=ttl_ms)

    async def _release(self, transport: Transport, failed: bool) -> None:
        hold = self._hold
        try:
            if hold.agent.process.inherited or hold.users.pop(self, None) is None:
                return
            if hold.users:
                await hold.check(transport)
            else:
                await hold.release(transport, {"failed": True} if failed else self._success())
        except BaseException:
            self._abort()
            raise

    def _success(self) -> Message:
        return {}

    def _abort(self) -> None:
        self._hold.users.pop(self, None)
        if not self._hold.users:
            self._hold.abort()


class Run(Held):
    """The lock of a job that runs once per window."""

    _result = ""

    @property
    def result(self) -> str:
        """Up to 2,048 bytes of text to store on success. Later callers get it in AlreadyDone."""
        return self._result

    @result.setter
    def result(self, value: str) -> None:
        self._result = _validate.result(value)

    def _success(self) -> Message:
        return {"value": self._result}
