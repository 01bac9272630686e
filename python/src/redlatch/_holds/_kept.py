"""A hold that a transaction may keep, and the requests that such a hold can serve again."""

import weakref
from collections.abc import Awaitable, Callable
from contextlib import suppress

from .. import _caller, _log, _protocol, _transactions
from .._agent._connection import OnProbe, Transport
from .._agent._supervisor import Supervisor
from .._claim import Claim
from .._errors import AlreadyDone, LockError, LockHeld, LockLost
from .._protocol import Message
from .._transactions import _fastapi, _rules
from .._transactions._interface import Transaction
from . import _location, _nesting
from ._state import Hold

Request = Callable[[Claim, OnProbe], Awaitable[Hold]]


class KeptHold(_rules.Deferral):
    """The release of a hold, with the outcome of its latest use."""

    def __init__(self, hold: Hold) -> None:
        super().__init__(hold.claim.name, hold.claim.names)
        self.claim = hold.claim  # of the latest use
        self._stops_on_loss = False
        # Until the hold is kept, a cycle would delay the release of a grant that is dropped.
        self._hold: Callable[[], Hold | None] = weakref.ref(hold)

    @property
    def hold(self) -> Hold:
        """The hold, which its user or its transactions keep alive."""
        hold = self._hold()
        assert hold is not None
        return hold

    def end_use(self, outcome: Message) -> bool:
        if outcome.get("detach"):
            self.cancel_use()
            return False
        return super().end_use(outcome)

    def share(self, claim: Claim) -> Hold:
        """Give the hold, which has been taken, to the caller."""
        self.claim = claim
        self.hold.resume(claim, *_caller.identify())
        _nesting.add_to_context(self.hold)
        return self.hold

    def on_kept(self) -> None:
        continues_after_loss = self.claim.on_lost == "warn" or callable(self.claim.on_lost)
        if self.hold.scoped and not continues_after_loss:
            self._stops_on_loss = True
        hold = self.hold
        self._hold = lambda: hold
        hold.keep()
        _nesting.remove_from_context(hold)  # later jobs are not its steps, so they obey pauses

    async def confirm(self, transport: Transport) -> None:
        was_detached = self.hold.ended and self.hold.loss is None
        if was_detached or not self._stops_on_loss:
            return
        if self.hold.agent.closed:
            raise self.hold.lost(
                f"lock {self.name!r} was released before its transaction could commit: "
                "close the client after the transaction, or commit inside the lock"
            )
        await self.hold.check(transport)

    async def release(self, transport: Transport) -> None:
        hold = self.hold
        if hold.ended or hold.agent.process.inherited:
            return
        outcome = self.outcome()
        if self.claim.op == "once" and outcome is _rules.ROLLED_BACK:
            message = "job %r is not recorded, because its transaction ended without a commit"
            _log.warning(message, self.name)
        try:
            with suppress(LockLost):  # it has been logged
                await hold.release(transport, outcome)
        finally:
            hold.abort()  # it reports the end, and releases if the call was interrupted


async def acquire(
    request: Request, supervisor: Supervisor, transport: Transport, claim: Claim
) -> Hold:
    """Return a hold from request, or one that the caller's transactions have kept."""
    if _rules.is_kept(claim.names):
        _note_variables()
    transactions = _transactions.of_caller()
    is_load = "cache" in claim.fields  # its lock is not kept, because the value is published later
    if is_load or not _rules.keeps_any():
        hold = await _wait(request, transactions, claim)
    else:
        hold = await _take_or_wait(request, transactions, supervisor, transport, claim)

    # A semaphore's holders overlap, so none of them can expect to see another's writes.
    is_semaphore = "weight" in hold.grant
    if not (hold.users or is_load or is_semaphore):
        hold.deferral = hold.deferral or KeptHold(hold)
        hold.deferral.begin_use(_transactions.watch(), transport)
    return hold


def _note_variables() -> None:
    """Count the sessions of the calling function as the caller's, as for a decorated function.

    A test's fixture can give one session to several requests, each on another thread.
    """
    frame = _location.calling_frame()
    is_function = frame is not None and frame.f_locals is not frame.f_globals
    if frame and is_function:
        _transactions.note_variables(tuple(frame.f_locals.values()))


async def _take_or_wait(
    request: Request,
    transactions: list[Transaction],
    supervisor: Supervisor,
    transport: Transport,
    claim: Claim,
) -> Hold:
    kept = await _find(transactions, supervisor, transport, claim)
    if kept and not _can_share(kept.hold, claim):
        return await _try_beside(kept, request, claim)
    if kept and kept.take():
        return kept.share(claim)
    _rules.check_room(transactions, claim.name, LockError)
    return await _wait(request, transactions, claim)


async def _find(
    transactions: list[Transaction], supervisor: Supervisor, transport: Transport, claim: Claim
) -> KeptHold | None:
    """Return the claim's lock, if the transactions keep it and it is still held."""
    for kept in _rules.find(transactions, claim.names):
        assert isinstance(kept, KeptHold)  # the key of a converted lock is not a name
        if _nesting.holds_same_lock(kept.hold, await supervisor.agent(transport), claim):
            with suppress(LockLost):
                await kept.hold.check(transport)
                return kept
            if kept.hold.loss is not None:
                kept.hold.abort()
    return None


async def _wait(request: Request, transactions: list[Transaction], claim: Claim) -> Hold:
    """Request the lock, and check for a deadlock unless the caller has limited the wait."""

    def deadlock(message: str) -> LockHeld:
        error = LockHeld(message)
        error.name = claim.name
        return error

    wait_ms = claim.fields.get("wait_ms", _protocol.FOREVER)
    with _fastapi.yield_thread(claim.names):
        if wait_ms == _protocol.FOREVER and "max_attempts" not in claim.fields:
            check = _rules.limit_wait(transactions, claim.name, claim.names, deadlock)
            return await request(claim, check)
        try:
            return await request(claim, None)
        except LockHeld as error:
            if _rules.is_kept(claim.names):
                cause = "a transaction of this process keeps the lock until it ends"
                error.args = (f"{error}; {cause}: commit inside the lock",)
            raise


def _can_share(hold: Hold, claim: Claim) -> bool:
    """Report whether a kept lock gives the claim all that a new one would."""
    kept = hold.claim
    if not (kept.op == claim.op == "acquire"):
        return False
    if "hold_at_least_ms" in kept.fields or "token" in claim.fields:
        return False
    if "names" in claim.fields and claim.fields["names"] != kept.fields.get("names"):
        return False
    return _nesting.conflicting_option(hold, claim) is None


async def _try_beside(kept: KeptHold, request: Request, claim: Claim) -> Hold:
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
                f"this transaction keeps lock {kept.name!r} until its commit, so waiting for "
                f"{claim.name!r} could deadlock: commit inside the lock, or take all of the locks "
                "first, with the same options",
            )
            raise
    outcome = kept.outcome()
    if outcome.get("failed") and not kept.claim.fields.get("keep_failed"):
        return kept.share(claim) if kept.take() else await request(claim, None)
    done = AlreadyDone(f"job {claim.name!r} has run in this transaction")
    done.name = claim.name
    done._slot = claim.fields.get("slot")
    done.result = outcome.get("value", "")
    done.failed = outcome.get("failed", False)
    raise done
