"""Finds the calls in threads that a cancellation has left running.

It does not import asyncio, so that every block can use it without an import before its release.
"""

import sys
from collections.abc import Iterator
from contextvars import Context

from .. import _frames
from . import _libraries


def calls(error: BaseException) -> Iterator[Context]:
    """Yield the Context of each such call that led to the error. The caller runs an event loop."""
    asyncio = sys.modules["asyncio"]
    for each in _frames.chain(error):
        for frame, _ in _frames.traceback(each) if isinstance(each, asyncio.CancelledError) else ():
            if _libraries.awaits_thread(frame):
                yield from (v for v in frame.f_locals.values() if isinstance(v, Context))


def is_running(call: Context) -> bool:
    """Report whether a thread has entered the context. Only one thread at a time can do so."""
    try:
        call.run(int)
    except RuntimeError:
        return True
    return False
