"""Everything that this package assumes about other libraries: their names and private attributes.

tests/test_library_assumptions.py tests each assumption against the library itself. This module
imports none of them, because a release must not need an import.
"""

import sys
from collections.abc import Iterable
from contextlib import AsyncExitStack, ExitStack
from types import FrameType
from typing import Any

from .. import _frames

# Where an interrupt does harm

# An exception in these functions and packages can leave a mutex locked, a connection unusable,
# or a task of asyncio without its wakeup. They are interrupted only in a blocking call, where they
# expect a KeyboardInterrupt.
SPECIAL_METHODS = "__enter__", "__exit__", "__del__"
_FRAGILE_FUNCTIONS = *SPECIAL_METHODS, "acquire", "release", "close", "_run_once"
_FRAGILE_PACKAGES = "logging", "threading", "psycopg", "sqlalchemy"

# After an interrupt, these clients can return the response to an earlier request. asgiref would end
# the server's event loop, or leave its coroutine running. Even their blocking calls are therefore
# allowed to return.
_FRAGILE_CLIENTS = "pymysql", "mysql", "pg8000", "pymemcache", "asgiref"


def is_fragile(frame: FrameType) -> bool:
    """Report whether a frame, or a call that it makes, can be interrupted only while it blocks."""
    if is_fragile_client(frame):
        return True
    return _frames.package(frame) in _FRAGILE_PACKAGES or frame.f_code.co_name in _FRAGILE_FUNCTIONS


def is_fragile_client(frame: FrameType) -> bool:
    """Report whether a frame must return even if it blocks."""
    return _frames.package(frame) in _FRAGILE_CLIENTS


# contextlib


def enters_exit_stack(frame: FrameType) -> bool:
    """Report whether a frame can be that of ExitStack.enter_context."""
    return frame.f_code.co_name == "enter_context"


def exit_callbacks(stack: Any) -> object:
    """Return what identifies the contents of an ExitStack, even after pop_all, or else None."""
    return stack._exit_callbacks if issubclass(type(stack), (ExitStack, AsyncExitStack)) else None


# subprocess

# The functions that wait for a subprocess, and the variable in which each has its Popen.
PROCESS_VARIABLES = {("subprocess", "run"): "process", ("subprocess", "call"): "p"}


# gevent


def uses_gevent() -> bool:
    """Report whether gevent has replaced threads with greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


def is_gevent(frame: FrameType) -> bool:
    """Report whether a frame is gevent's. A greenlet waits, and gets a throw, in such a frame."""
    return _frames.package(frame) == "gevent"


# asyncio, and the libraries that call threads from it

# The coroutines that await a call in a thread. A cancellation ends them, but not the call.
_THREAD_CALLS = (
    ("asyncio.threads", "to_thread"),
    ("asgiref.sync", "__call__"),
    ("anyio._backends._asyncio", "run_sync_in_worker_thread"),
)

# Their coroutines return only after their tasks, or after the call that runs in their context.
_AWAITING_MODULES = "asyncio.taskgroups", *(module for module, _ in _THREAD_CALLS)


def awaits_thread(frame: FrameType) -> bool:
    """Report whether a frame awaits a call in a thread. A local variable has the call's Context."""
    return _frames.function(frame) in _THREAD_CALLS


def awaits_own_work(frame: FrameType) -> bool:
    """Report whether a frame returns only after its group's tasks, or its call in a thread."""
    return _frames.function(frame)[0] in _AWAITING_MODULES


def tasks_of_group(frame: FrameType) -> Iterable[object]:
    """Return the tasks of the group that a frame of awaits_own_work is leaving, if any."""
    is_leaving = frame.f_code.co_name == "__aexit__"
    return getattr(frame.f_locals.get("self"), "_tasks", ()) if is_leaving else ()


def futures_of_wait(frame: FrameType) -> Iterable[Any]:
    """Return the futures for which a frame of asyncio.wait is waiting, if it is one."""
    is_wait = _frames.function(frame) == ("asyncio.tasks", "_wait")
    return frame.f_locals.get("fs", ()) if is_wait else ()


def futures_of_gather(future: object) -> Iterable[object]:
    """Return the futures that were passed to asyncio.gather, if the future is its result."""
    return getattr(future, "_children", ())


def awaited_future(task: object) -> object:
    """Return the future on which a task is suspended, or None."""
    return getattr(task, "_fut_waiter", None)


def has_undelivered_cancellation(task: object) -> bool:
    """Report whether a task will get a CancelledError when it next runs."""
    return getattr(task, "_must_cancel", False)


def drop_cancel_message(task: Any, kind: type) -> None:
    """Drop a message of that type. A task that awaited no future keeps it after the delivery."""
    if isinstance(getattr(task, "_cancel_message", None), kind):
        task._cancel_message = None


def loop_thread(loop: object) -> int | None:
    """Return the ID of an event loop's thread, or None if the loop, like uvloop's, omits it."""
    return getattr(loop, "_thread_id", None)


def runs_event_loop(frame: FrameType) -> bool:
    """Report whether a frame can run a loop until a task ends. A local variable has that task."""
    is_run = frame.f_code.co_name in ("run", "run_until_complete")
    return is_run and _frames.package(frame) == "asyncio"


def runs_callback(frame: FrameType) -> bool:
    """Report whether a frame of an event loop calls a callback, or the next step of a task."""
    return frame.f_code.co_name == "_run" and _frames.package(frame) == "asyncio"
