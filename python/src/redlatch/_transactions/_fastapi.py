"""Keeps waiters from occupying the thread that FastAPI needs between a def view and its commit."""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import Context
from typing import Any

from .._stopping import _libraries
from . import _rules

_INTERVAL = 0.25  # seconds; a free lock is granted sooner, so it does not enlarge the pool


def yield_thread(keys: Iterable[object]) -> AbstractContextManager[None]:
    """Let FastAPI replace the caller's thread if it waits while this process keeps a lock."""
    loop = _libraries.loop_of_pooled_thread()
    return nullcontext() if loop is None else _replacement(loop, _rules.is_kept(keys))


@contextmanager
def _replacement(loop: Any, must_wait: bool) -> Iterator[None]:
    import asyncio

    # The caller does not wait for the event loop, because another lock may be blocking that.
    task = Context().run(asyncio.run_coroutine_threadsafe, _add_thread(must_wait), loop)
    try:
        yield
    finally:
        task.cancel()


async def _add_thread(must_wait: bool) -> None:
    """Enlarge the pool once that is necessary, until the task is canceled."""
    import asyncio

    is_needed = must_wait
    while not is_needed:
        await asyncio.sleep(_INTERVAL)
        is_needed = _rules.keeps_any()
    _libraries.resize_thread_pool(1)
    try:
        await asyncio.Future()
    finally:
        _libraries.resize_thread_pool(-1)
