"""Starts background threads.

threading.Thread does not fit: its start method waits and is not safe to interrupt, and under gevent
a Thread that survives a fork fails when it ends in the child.
"""

import _thread
import atexit
import os
from collections.abc import Callable

from . import _clock

_starting: set[object] = set()
_exiting = False


def start(function: Callable[[], object]) -> bool:
    """Run a function in a daemon thread, and report whether one could be started."""

    def main() -> None:
        _starting.discard(token)
        function()

    token = object()
    started = False
    try:
        _starting.add(token)
        if not _exiting:
            _thread.start_new_thread(main, ())
            started = True
    except RuntimeError:  # the thread limit is reached, or the interpreter is shutting down
        pass
    finally:
        if not started:
            _starting.discard(token)
    return started


@atexit.register
def _finish_starting() -> None:
    """Python 3.10 can crash if a thread first runs after the interpreter is finalized."""
    global _exiting
    _exiting = True
    deadline = _clock.now() + 10
    while _starting and _clock.now() < deadline:
        _clock.sleep(0.001)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_starting.clear)
