"""Limits concurrent calls to a cache, because a client can fail when its pool is exhausted.

Threads share one queue for each cache, and each event loop has its own. The callers at the front of
a queue run, and the others sleep. Each step is one list operation, so there is no mutex that a fork
or a signal handler could find locked.
"""

import os
import sys
import threading
from collections.abc import Awaitable, Callable

from .._system import _platform

_POLL_INTERVAL = 0.005


class _Turn:
    wake: Callable[[], None] | None = None  # set while the caller sleeps


_queues: dict[object, list[_Turn]] = {}


async def call[T](cache: object, limit: int, blocking: bool, use: Callable[[], Awaitable[T]]) -> T:
    """Call use as soon as fewer than limit earlier calls with this cache and limit remain."""
    key = id(cache), limit, None if blocking else _running_loop()
    queue = _queues.setdefault(key, [])
    turn, failed = _Turn(), False
    try:
        queue.append(turn)
        if len(queue) > limit:
            await (_block if blocking else _suspend)(turn, lambda: turn in queue[:limit])
        return await use()
    except Exception:
        failed = True
        raise
    finally:
        queue.remove(turn)
        if queue:
            _wake(queue[:limit])
        else:
            _queues.pop(key, None)  # a caller that has just found this queue can still use it
        if failed:  # if the cache hangs, a long queue must not wait for one timeout after another
            _wake([other for other in queue[:] if other.wake][:2])


def _wake(turns: list[_Turn]) -> None:
    for turn in turns:
        if not turn.wake:
            continue
        wake = vars(turn).pop("wake", None)  # only one thread obtains it
        if wake:
            wake()


async def _block(turn: _Turn, is_due: Callable[[], bool]) -> None:
    asleep = threading.Lock()
    asleep.acquire()
    turn.wake = asleep.release
    if is_due():
        return
    if not _lock_blocks_all_greenlets():
        asleep.acquire()
        return
    while asleep.locked():
        _platform.sleep(_POLL_INTERVAL)


def _lock_blocks_all_greenlets() -> bool:
    """Report whether gevent has patched sockets but not threads."""
    monkey = sys.modules.get("gevent.monkey")
    if monkey is None:
        return False
    return bool(monkey.is_module_patched("socket") and not monkey.is_module_patched("threading"))


async def _suspend(turn: _Turn, is_due: Callable[[], bool]) -> None:
    import asyncio

    woken = asyncio.Event()
    turn.wake = woken.set
    if not is_due():
        await woken.wait()


def _running_loop() -> object:
    import asyncio

    return asyncio.get_running_loop()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_queues.clear)
