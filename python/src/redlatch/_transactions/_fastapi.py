"""Keeps waiters from occupying the thread that FastAPI needs between a def view and its commit."""

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from contextvars import Context
from typing import Any

from .._stopping import _libraries
from . import _rules

_INTERVAL = 0.25  # seconds; a free lock is granted sooner, so it does not enlarge the pool


def yield_thread(keys: Iterable[object]) -> AbstractContextManager[None]:
    """Let FastAPI replace the caller's thread if it waits while a commit is awaited."""
    loop = _libraries.loop_of_pooled_thread()
    return nullcontext() if loop is None else _replacement(loop, _rules.is_kept(keys))


@contextmanager
def _replacement(loop: Any, must_wait: bool) -> Iterator[None]:
    """Use timers instead of a task, which the program could await or cancel."""
    undecided = threading.Lock()  # taken to enlarge the pool, or at the end of the wait

    def check(is_needed: bool) -> None:
        if is_needed and undecided.acquire(blocking=False):
            _libraries.resize_thread_pool(loop, 1)
        elif not undecided.locked():
            loop.call_later(_INTERVAL, lambda: check(_rules.awaits_any_commit()))

    _post(loop, check, must_wait)
    try:
        yield
    finally:
        is_enlarged = not undecided.acquire(blocking=False)
        if is_enlarged:
            _post(loop, _libraries.resize_thread_pool, loop, -1)


def _post(loop: Any, function: Callable[..., None], *args: object) -> None:
    """Call a function on the event loop. It does not wait, because a lock may block that loop."""
    with suppress(RuntimeError):  # the event loop is closed
        loop.call_soon_threadsafe(function, *args, context=Context())
