"""Acquires a lock from the agent."""

import weakref

from . import _clock, _nesting, _protocol
from ._agent import Agent, Supervisor
from ._blocking import BlockingConnection
from ._claim import Claim
from ._connection import Transport
from ._errors import LockLost
from ._hold import Hold

_STALE_RETRIES = 2


async def acquire(supervisor: Supervisor, transport: Transport, claim: Claim) -> Hold:
    """Return a valid hold: a new one, or the caller's own for a reentrant claim."""
    agent = await supervisor.agent(transport)
    loop, caller = _nesting.identify()
    holds = _nesting.own_holds(caller)
    if holds and (outer := _nesting.reenter(holds, agent, claim)):
        await outer.check(transport)
        return outer
    if loop and transport is BlockingConnection:
        _nesting.check_blocking_wait(loop, agent, claim)

    retries = _STALE_RETRIES
    while True:
        started = _clock.now()
        try:
            hold = await _request(agent, transport, claim)
        except LockLost:  # granted and lost while this process was not running
            if not retries:
                raise
            retries -= 1
            claim = _shorten_wait(claim, _clock.now() - started)
            agent = await supervisor.agent(transport)
        else:
            hold.loop = loop
            holds.append(weakref.ref(hold))
            return hold


async def _request(agent: Agent, transport: Transport, claim: Claim) -> Hold:
    connection = transport.open(agent)
    sent = _clock.now()
    response = await connection.call(_protocol.request(claim.op, name=claim.name, **claim.fields))
    if "error" in response:
        connection.recycle()
    hold = Hold(agent, connection, claim, _protocol.unwrap(response, claim.name), sent)
    try:
        if _clock.now() >= hold.deadline:
            await hold.check(transport)
    except BaseException:
        hold.abort()
        raise
    return hold


def _shorten_wait(claim: Claim, elapsed: float) -> Claim:
    wait = claim.fields.get("wait_ms", _protocol.FOREVER)
    if wait == _protocol.FOREVER:
        return claim
    return claim._replace(fields={**claim.fields, "wait_ms": max(wait - int(elapsed * 1000), 0)})
