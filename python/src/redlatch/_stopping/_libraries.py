"""Everything that this package assumes about other libraries: their names and private attributes.

tests/test_library_assumptions.py tests each assumption against the library itself. This module
imports none of them, because a release must not need an import.
"""

import sys
import threading
from collections.abc import Iterable
from contextlib import AsyncExitStack, ExitStack
from types import FrameType
from typing import Any, NamedTuple

from .. import _frames

# Where an interrupt does harm

_INSTALLATION_DIRECTORIES = "site-packages", "dist-packages"
_MAIN_MODULES = "__main__", "__mp_main__"  # the second is in a child of multiprocessing

# An exception in these functions and packages can leave a mutex locked, a connection unusable,
# or a task of asyncio without its wakeup. They are interrupted only in a blocking call, where they
# expect a KeyboardInterrupt.
_SPECIAL_METHODS = "__enter__", "__exit__", "__del__"
_FRAGILE_LIBRARY_FUNCTIONS = "acquire", "release", "close", "_run_once"
_FRAGILE_PACKAGES = "logging", "threading", "gevent", "psycopg", "sqlalchemy"

# After an interrupt, these clients can return the response to an earlier request. asgiref would end
# the server's event loop, or leave its coroutine running. Even their blocking calls are therefore
# allowed to return.
_FRAGILE_CLIENTS = "pymysql", "mysql", "pg8000", "pymemcache", "memcache", "asgiref"


def package_of(module: str) -> str:
    """Return a module's top-level package, even if python -m runs it under another name."""
    spec = getattr(sys.modules.get(module), "__spec__", None) if module in _MAIN_MODULES else None
    return (spec.name if spec else module).partition(".")[0]


def is_library(frame: FrameType, application: str) -> bool:
    """Report whether a frame is in Python itself, or in an installed package but the named one."""
    package = package_of(_frames.function(frame)[0])
    if package == "redlatch" or package in sys.stdlib_module_names:
        return True
    is_installed = any(name in frame.f_code.co_filename for name in _INSTALLATION_DIRECTORIES)
    return is_installed and package != application


def is_fragile(frames: Iterable[FrameType], application: list[FrameType]) -> bool:
    """Report whether running frames must not be interrupted. Some may be the application's."""
    for frame in frames:
        function, package = frame.f_code.co_name, _frames.package(frame)
        if function in _SPECIAL_METHODS or package in (*_FRAGILE_PACKAGES, *_FRAGILE_CLIENTS):
            return True
        if function in _FRAGILE_LIBRARY_FUNCTIONS and frame not in application:
            return True
    return False


def must_return(frames: list[FrameType]) -> bool:
    """Report whether frames, innermost first, must not be interrupted even in a blocking call."""
    is_in_client = any(_frames.package(frame) in _FRAGILE_CLIENTS for frame in frames)
    return is_in_client or frames[0].f_code.co_name in _SPECIAL_METHODS


# contextlib

EXIT_STACK_METHODS = "enter_context", "enter_async_context"


def exit_callbacks(stack: Any) -> object:
    """Return what identifies the contents of an ExitStack, even after pop_all, or else None."""
    return stack._exit_callbacks if issubclass(type(stack), (ExitStack, AsyncExitStack)) else None


# subprocess, concurrent.futures and multiprocessing

_PROCESS_MODULES = "subprocess", "gevent.subprocess"
_PROCESS_WAITS = "wait", "communicate"
_EXECUTOR_MODULE = "concurrent.futures._base"
_DELEGATING_MODULES = *_PROCESS_MODULES, _EXECUTOR_MODULE


class AwaitedWork(NamedTuple):
    """A Popen or an executor for which a thread is waiting."""

    callers: list[FrameType]  # the frames that led to the wait, outside the work's own module
    process: Any = None
    executor: Any = None


def awaited_work(frames: list[FrameType]) -> AwaitedWork | None:
    """Find a wait for a Popen, as in subprocess.run, or the end of an executor's with statement."""
    for index, frame in enumerate(frames):
        module, function = _frames.function(frame)
        if module not in _DELEGATING_MODULES:
            continue
        callers = [f for f in frames[index:] if _frames.function(f)[0] not in _DELEGATING_MODULES]
        if module in _PROCESS_MODULES and function in _PROCESS_WAITS:
            return AwaitedWork(callers, process=frame.f_locals["self"])
        if module == _EXECUTOR_MODULE and function == "__exit__":
            return AwaitedWork(callers, executor=frame.f_locals["self"])
    return None


def is_leaving(frames: list[FrameType], error: BaseException) -> bool:
    """Report whether the error is ending the with statement of a Popen or an executor."""
    for frame in frames:
        module, function = _frames.function(frame)
        if module in _DELEGATING_MODULES and function == "__exit__":
            return any(value is error for value in frame.f_locals.values())
    return False


def fork_server_pid() -> int | None:
    """Return the ID of the process that forks the children of multiprocessing, if it has begun."""
    module = sys.modules.get("multiprocessing.forkserver")
    if module is None:
        return None
    return getattr(getattr(module, "_forkserver", None), "_forkserver_pid", None)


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


def loop_of_pooled_thread() -> Any:
    """Return the event loop if the caller is a thread in which FastAPI runs def functions."""
    anyio = sys.modules.get("anyio._core._eventloop")
    token = getattr(getattr(anyio, "threadlocals", None), "current_token", None)
    if token is None or threading.current_thread().name != "AnyIO worker thread":
        return None  # Trio's threads have a token too
    return getattr(token, "native_token", token)  # before AnyIO 4.11, the token is the loop


def resize_thread_pool(loop: Any, change: int) -> None:
    """Change the number of those threads. The caller must be on their event loop."""

    async def resize() -> None:  # if sniffio is installed, AnyIO finds the pool only in a task
        sys.modules["anyio.to_thread"].current_default_thread_limiter().total_tokens += change

    loop.create_task(resize())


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
