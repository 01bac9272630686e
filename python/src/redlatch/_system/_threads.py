"""Starts background threads.

threading.Thread does not fit: its start method waits and is not safe to interrupt, and under gevent
a Thread that survives a fork fails when it ends in the child.

The threads block signals. Otherwise one of them could receive a signal such as SIGINT, whose
handler would then wait until the main thread's system call returns.
"""

import _thread
from collections.abc import Callable

from . import _platform


class _Mask(_thread._local):
    added: frozenset[int] = frozenset()  # the signals that only this module blocks


_mask = _Mask()


def start(function: Callable[[], object]) -> bool:
    """Run a function in a daemon thread, and report whether one could be started."""

    def main() -> None:
        if _thread.get_native_id() != starter:  # a greenlet has no mask of its own
            _mask.added = added
        function()

    starter = _thread.get_native_id()
    previous = _platform.block_signals(())
    added = _mask.added or _platform.BLOCKABLE_SIGNALS - previous
    try:
        _platform.block_signals(added)  # the thread inherits the mask
        _thread.start_new_thread(main, ())
    except RuntimeError:  # the thread limit is reached, or the interpreter is shutting down
        return False
    finally:
        _platform.set_signal_mask(previous)  # runs pending handlers
    return True


def unblock_signals() -> None:
    """Give this thread the program's signal mask, before it runs the program's code."""
    _platform.unblock_signals(_mask.added)
