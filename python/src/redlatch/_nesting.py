"""Detects a thread, task or event loop that requests a lock that it already holds."""

import sys
import threading
import weakref
from contextvars import ContextVar

from ._agent import Agent
from ._claim import Claim
from ._errors import LockHeld
from ._hold import Hold, active

# The context alone does not identify a holder, because new tasks inherit it. Neither does the
# thread: a pool may enter a block for one request and then serve another, as FastAPI's does.
_scope: ContextVar[tuple[object, list[weakref.ref[Hold]]]] = ContextVar("redlatch")


def identify() -> tuple[object, object]:
    """Return the calling task's event loop and identity, or None and the thread's identity."""
    if "asyncio" in sys.modules:
        import asyncio

        if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task(loop)):
            return loop, weakref.ref(task)
    return None, threading.get_ident()


def own_holds(caller: object) -> list[weakref.ref[Hold]]:
    """Return the list of the calling thread's or task's holds, for the caller to append to."""
    scope = _scope.get(None)
    if scope is None or scope[0] != caller:
        scope = (caller, [])
        _scope.set(scope)
    holds = scope[1]
    holds[:] = [ref for ref in holds if (hold := ref()) and not hold.ended]
    return holds


def reenter(holds: list[weakref.ref[Hold]], agent: Agent, claim: Claim) -> Hold | None:
    """Return the hold that a reentrant claim shares. Raise LockHeld if waiting would deadlock."""
    outer = [hold for ref in holds if (hold := ref()) and _same_lock(hold, agent, claim)]
    if outer and claim.reentrant:
        _check_covers(outer[-1].claim, claim)
        return outer[-1]
    if _would_wait(claim, outer):
        remedy = ": pass reentrant=True to share it" if claim.op == "acquire" else ""
        raise _deadlock(claim, "this thread or task", remedy)
    return None


def check_blocking_wait(loop: object, agent: Agent, claim: Claim) -> None:
    """Raise LockHeld if a synchronous wait would block the event loop that runs the holder."""
    holds = [
        hold
        for hold in active.copy()
        if hold.loop is loop
        and _same_lock(hold, agent, claim)
        and not (hold.claim.fields.get("shared") and claim.fields.get("shared"))
    ]
    if _would_wait(claim, holds):
        raise _deadlock(claim, "another task of this event loop", ": use async with")


def _would_wait(claim: Claim, holds: list[Hold]) -> bool:
    in_use = sum(hold.loss is None and hold.agent.process.running() for hold in holds)
    return bool(in_use >= claim.fields.get("slots", 1) and claim.fields.get("wait_ms") != 0)


def _deadlock(claim: Claim, holder: str, remedy: str) -> LockHeld:
    error = LockHeld(f"{holder} already holds {claim.name!r}, so waiting could deadlock{remedy}")
    error.name = claim.name
    return error


def _same_lock(hold: Hold, agent: Agent, claim: Claim) -> bool:
    return (
        hold.claim.name == claim.name
        and all(hold.claim.fields.get(key) == claim.fields.get(key) for key in ("per", "slot"))
        and hold.agent.settings is agent.settings  # the same client, even with a new agent
        and not (hold.agent.process.inherited or hold.agent.process.stopping)
    )


def _check_covers(outer: Claim, inner: Claim) -> None:
    """Reject an inner claim that asks for a guarantee that the outer hold does not give."""
    has, wants = outer.fields, inner.fields
    unlimited = float("inf")
    conflicts = {
        "shared": has.get("shared") and not wants.get("shared"),
        "slots": has.get("slots") != wants.get("slots"),
        "max_hold": wants.get("max_hold_ms", unlimited) < has.get("max_hold_ms", unlimited),
        "margin": wants.get("margin_ms", 0) > has.get("margin_ms", 0),
        "on_lost": wants.get("kill") and not has.get("kill"),
    }
    for option, conflict in conflicts.items():
        if conflict:
            raise ValueError(f"cannot reenter {inner.name!r}: use the outer hold's {option} option")
