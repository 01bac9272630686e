"""Campaigns for leadership, in the same elections as Go's package elect and the command."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import TypeVar

from . import _clock, _log
from ._agent import Agent, Supervisor
from ._blocking import BlockingConnection, run
from ._claim import Claim
from ._connection import Transport
from ._errors import LockLost, Unavailable
from ._held import Held
from ._lock import Lock
from ._stop import Interrupter
from ._transport import multiplexed

T = TypeVar("T")

_STABLE_TERM = 30.0  # seconds; a longer term resets the backoff


def elect(supervisor: Supervisor, claim: Claim, lead: Callable[[Held], T]) -> T:
    """Call lead once per term, until it returns as the leader."""
    if claim.on_lost is None and _can_interrupt():
        claim = claim._replace(on_lost="interrupt")
    campaign = _Campaign(supervisor, BlockingConnection, claim.name)
    while True:
        run(campaign.begin())
        try:
            with Lock(supervisor, claim) as held:
                result = lead(campaign.elected(held))
                if isinstance(result, Coroutine):
                    result.close()
                    raise TypeError("lead would run without the lock: use elect_async")
                return result
        except Exception as error:
            if not run(campaign.retry(error)):
                raise


async def elect_async(
    supervisor: Supervisor, claim: Claim, lead: Callable[[Held], Awaitable[T]]
) -> T:
    """The asynchronous form of elect."""
    campaign = _Campaign(supervisor, multiplexed(), claim.name)
    while True:
        await campaign.begin()
        try:
            async with Lock(supervisor, claim) as held:
                return await lead(campaign.elected(held))
        except Exception as error:
            if not await campaign.retry(error):
                raise


def _can_interrupt() -> bool:
    try:
        Interrupter()
    except ValueError:
        return False
    return True


class _Campaign:
    """Decides whether and when to campaign again."""

    _agent: Agent
    _held: Held | None
    _elected: float

    def __init__(self, supervisor: Supervisor, transport: Transport, name: str) -> None:
        self._supervisor = supervisor
        self._transport = transport
        self._name = name
        self._failures = 0

    async def begin(self) -> None:
        """Start an attempt. An agent that cannot start ends the campaign."""
        self._held = None
        self._agent = await self._supervisor.agent(self._transport)

    def elected(self, held: Held) -> Held:
        """Start a term."""
        self._held, self._elected = held, _clock.now()
        return held

    async def retry(self, error: Exception) -> bool:
        """Wait and return True if a loss or an outage ended the attempt, and close was not called.

        Only the hold says whether it was lost: lead's own error may concern another lock.
        """
        import random

        if self._held is None:
            retryable = isinstance(error, (LockLost, Unavailable))
        else:
            retryable = self._held._hold.loss is not None
            if _clock.now() - self._elected > _STABLE_TERM:
                self._failures = 0
        if not retryable or self._agent.process.stopping:
            return False
        _log.warning("campaigning for %r again after %r", self._name, error)
        delay = min(0.1 * 2 ** min(self._failures, 6), 5)
        self._failures += 1
        await self._transport.sleep(random.SystemRandom().uniform(delay / 2, delay))
        return not self._agent.process.stopping
