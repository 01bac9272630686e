"""Acquires a lock in a Django transaction, which keeps the lock if its holder writes."""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from .. import _deferral, _protocol
from .._agent._blocking import BlockingConnection, run
from .._agent._connection import OnProbe, Transport
from .._agent._supervisor import Agent, Supervisor
from .._claim import Claim
from .._errors import AlreadyDone, LockError, LockHeld, LockLost
from .._protocol import Message
from . import _nesting
from ._state import Hold

Request = Callable[[Claim, OnProbe], Awaitable[Hold]]

_ROLLED_BACK: Message = {"failed": True, "reason": "its Django transaction was rolled back"}


class Deferral(_deferral.Deferral):
    """The release of a hold, with the outcome of its latest use."""

    def __init__(self, hold: Hold) -> None:
        super().__init__(hold.claim.name)
        self.hold = hold
        self.claim = hold.claim  # of the latest use
        self._stops_on_loss = False

    def end_use(self, outcome: Message) -> bool:
        hold = self.hold
        if outcome.get("detach") or not super().end_use(outcome):
            return False
        continues_after_loss = self.claim.on_lost == "warn" or callable(self.claim.on_lost)
        if hold.scoped and not continues_after_loss:
            self._stops_on_loss = True
        hold.scoped = False
        hold.caller = None  # only acquire below can share it
        _nesting.remove_from_context(hold)  # later jobs are not its steps, and so obey pauses
        return True

    def outcome(self) -> Message:
        """Return the fields of the release."""
        undoes_success = self.is_rolled_back() and not self._outcome.get("failed")
        return _ROLLED_BACK if undoes_success else self._outcome

    def is_in_use(self) -> bool:
        return bool(self.hold.users)

    def confirm(self) -> None:
        was_detached = self.hold.ended and self.hold.loss is None
        if was_detached or not self._stops_on_loss:
            return
        if self.hold.agent.closed:
            raise self.hold.lost(
                f"lock {self.name!r} was released before its Django transaction could commit: "
                "close the client after the transaction, or put the transaction inside the lock"
            )
        run(self.hold.check(BlockingConnection))

    def release(self) -> None:
        hold = self.hold
        if hold.ended or hold.agent.process.inherited:
            return
        try:
            with suppress(LockLost):  # it has been logged
                run(hold.release(BlockingConnection, self.outcome()))
        finally:
            hold.abort()  # it reports the end, and releases if the call was interrupted


async def acquire(
    request: Request,
    transactions: list[_deferral.Transaction],
    supervisor: Supervisor,
    transport: Transport,
    claim: Claim,
) -> Hold:
    """Return a hold from request, or one that the caller's transactions have kept."""
    deferrals = _deferral.pending(transactions)
    on_probe = _limit_wait(transactions, claim)
    if "cache" in claim.fields:
        return await request(claim, on_probe)

    kept = await _find_kept(deferrals, await supervisor.agent(transport), transport, claim)
    if kept is None:
        _deferral.check_room(deferrals, claim.name, LockError)
        hold = await request(claim, on_probe)
    elif _can_share(kept.hold, claim):
        hold = _share(kept, claim)
    else:
        hold = await _try_beside(kept, request, claim)

    # A semaphore's holders overlap, so none of them can expect to see another's writes.
    is_semaphore = "weight" in hold.grant
    if not (hold.users or is_semaphore):
        hold.deferral = hold.deferral or Deferral(hold)
        hold.deferral.begin_use(transactions)
    return hold


async def _find_kept(
    deferrals: list[_deferral.Deferral], agent: Agent, transport: Transport, claim: Claim
) -> Deferral | None:
    """Return the deferred release of the claim's lock, if the caller still holds that lock."""
    for deferral in reversed(deferrals):
        if not (isinstance(deferral, Deferral) and deferral.is_idle()):
            continue
        if _nesting.holds_same_lock(deferral.hold, agent, claim):
            try:
                await deferral.hold.check(transport)
            except LockLost:
                deferral.hold.abort()
            else:
                return deferral
    return None


def _limit_wait(transactions: list[_deferral.Transaction], claim: Claim) -> OnProbe:
    """Return the check for a deadlock, unless the caller has limited the wait."""

    def refusal(message: str) -> LockHeld:
        error = LockHeld(message)
        error.name = claim.name
        return error

    wait_ms = claim.fields.get("wait_ms", _protocol.FOREVER)
    has_limit = wait_ms != _protocol.FOREVER or "max_attempts" in claim.fields
    return None if has_limit else _deferral.limit_wait(transactions, claim.name, refusal)


def _can_share(hold: Hold, claim: Claim) -> bool:
    """Report whether a kept lock gives the claim all that a new one would."""
    kept = hold.claim
    if not (kept.op == claim.op == "acquire"):
        return False
    if "hold_at_least_ms" in kept.fields or "token" in claim.fields:
        return False
    if "names" in claim.fields and claim.fields["names"] != kept.fields.get("names"):
        return False
    try:
        return _nesting.reenter([hold], hold.caller, claim) is hold
    except ValueError:  # the options differ
        return False


def _share(deferral: Deferral, claim: Claim) -> Hold:
    hold = deferral.hold
    deferral.claim = claim
    hold.scoped = claim.op != "acquire"
    hold.loop, hold.caller = _nesting.identify()
    _nesting.add_to_context(hold)
    return hold


async def _try_beside(kept: Deferral, request: Request, claim: Claim) -> Hold:
    """Try once, because a wait for the kept lock could not end. A job may have a new window."""
    attempt = claim._replace(fields={**claim.fields, "wait_ms": 0})
    attempt.fields.pop("max_attempts", None)
    try:
        return await request(attempt, None)
    except LockHeld as error:
        fence = error.holder.fence if error.holder else None
        is_same_job = claim.op == kept.claim.op == "once" and fence == int(kept.hold.grant["fence"])
        if not is_same_job:
            error.args = (
                f"this Django transaction keeps lock {kept.name!r} until its commit, so waiting "
                f"for {claim.name!r} could deadlock: put each transaction inside its lock, or "
                "take all of the locks first, with the same options",
            )
            raise
    outcome = kept.outcome()
    if outcome.get("failed") and not kept.claim.fields.get("keep_failed"):
        return _share(kept, claim)
    done = AlreadyDone(f"job {claim.name!r} has run in this Django transaction")
    done.name = claim.name
    done._slot = claim.fields.get("slot")
    done.result = outcome.get("value", "")
    done.failed = outcome.get("failed", False)
    raise done
