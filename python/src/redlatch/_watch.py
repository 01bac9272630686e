"""Watches holds for loss. Watchers play no part in renewal.

A watcher is a thread or task that long-polls the agent. It starts after a delay, so short holds
need none, and a process that holds no lock has no extra thread.
"""

import os
import time
from contextlib import suppress
from functools import partial

from . import _clock, _log, _threads
from ._blocking import BlockingConnection, run
from ._connection import Transport
from ._errors import LockLost
from ._hold import Hold

DELAY = 0.05

# A deadline that is near or past may only mean that the watcher could not run for a while. The
# agent then gets this long to report the renewals that it made in the meantime.
GRACE = 1.0
_NEAR = 0.1

_MAX_TIMEOUT = 3600.0  # poll cannot wait as long as the longest lease

_unwatched: dict[Hold, None] = {}
_next_start = 0.0


def in_thread(hold: Hold) -> None:
    """Watch the hold from a thread. If none can start, only check and release report a loss."""
    global _next_start
    hold.stop_watching = lambda: _unwatched.pop(hold, None)
    _unwatched[hold] = None
    now = _clock.now()
    if now >= _next_start and _threads.start(partial(_start_watchers, now + DELAY)):
        _next_start = now + DELAY


def _start_watchers(due: float) -> None:
    while (remaining := due - _clock.now()) > 0:
        time.sleep(remaining)
    with suppress(KeyError):  # no holds remain
        while True:
            hold, _ = _unwatched.popitem()
            _threads.start(partial(_run, hold))


def _run(hold: Hold) -> None:
    run(_watch(hold, BlockingConnection))


def in_task(hold: Hold, transport: Transport) -> None:
    """Watch the hold from a task of the running event loop."""
    import asyncio

    watcher: asyncio.Handle | asyncio.Task[None]

    def start() -> None:
        nonlocal watcher
        watcher = loop.create_task(_watch(hold, transport), name="redlatch-watch")

    def stop() -> None:
        if asyncio._get_running_loop() is loop:  # otherwise the release ends the long poll
            watcher.cancel()

    loop = asyncio.get_running_loop()
    watcher = loop.call_later(DELAY, start)
    hold.stop_watching = stop


async def _watch(hold: Hold, transport: Transport) -> None:
    with suppress(LockLost):
        while True:
            await _poll(hold, transport)
    if hold.ended or hold.agent.process.inherited:
        return
    for actions in list(hold.users.values()):
        for action in actions:
            try:
                action()
            except Exception:
                _log.warning("on_lost failed for lock %r", hold.claim.name, exc_info=True)


async def _poll(hold: Hold, transport: Transport) -> None:
    remaining = hold.deadline - _clock.now()
    timeout = min(remaining, _MAX_TIMEOUT) if remaining > _NEAR else GRACE
    wait = max(min(remaining, timeout) / 2, 0.001)
    try:
        await hold.refresh(transport, "check", timeout, wait_ms=int(wait * 1000))
    except OSError as error:  # for example, too many open files
        if remaining <= DELAY and not hold.agent.process.inherited:
            hold.record_loss(error)
        else:
            await transport.sleep(DELAY)


def _after_fork() -> None:
    global _next_start
    _next_start = 0.0
    _unwatched.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
