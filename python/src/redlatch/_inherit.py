"""Gives a multiprocessing child the settings that it would have after a fork.

With spawn and forkserver, the child imports the program again, without its main block.
multiprocessing copies each process's _config to its children through a pipe, which keeps the URL
out of the environment and the process list. It has no public interface for that.
"""

from __future__ import annotations

import itertools
import sys
import weakref
from collections import defaultdict
from collections.abc import Iterator
from types import FrameType
from typing import Any

from . import _log
from ._agent import Supervisor
from ._settings import OMITTED, Origin, Settings

_counters: defaultdict[tuple[str, int], Iterator[int]] = defaultdict(itertools.count)
_clients: weakref.WeakValueDictionary[Origin, Supervisor] = weakref.WeakValueDictionary()
_inherited: dict[Origin, Settings] = {}  # for the clients of modules that are not imported yet


def register(supervisor: Supervisor) -> None:
    """Identify a new client, and apply what the parent process has configured for it."""
    statement = _statement()
    origin = supervisor.settings.origin = (*statement, next(_counters[statement]))
    _clients[origin] = supervisor
    if origin in _inherited:
        _apply(supervisor, _inherited.pop(origin))


def configure(supervisor: Supervisor, arguments: Settings) -> None:
    """Change the settings of a client, also for the child processes that start later."""
    import multiprocessing.process

    module, _ = _statement()
    current = supervisor.settings
    if module in current.parents_modules:  # the parent made this call, and perhaps later ones
        if arguments.on_event is not OMITTED:
            current.on_event = arguments.on_event
        return
    settings = current.apply(arguments)
    if not current.same_agent(settings) and multiprocessing.active_children():
        _log.warning(
            "running child processes keep their settings: call configure before they start"
        )
    settings.modules = current.modules | {module}
    supervisor.configure(settings)

    # A Process copies _config when it is created, which may be long before it starts.
    created: Any = getattr(multiprocessing.process, "_dangling", ())
    for process in multiprocessing.current_process(), *created:
        getattr(process, "_config", {})["redlatch"] = _Carrier()


class _Carrier:
    """Reads the settings when it is pickled, and applies them when it is unpickled."""

    def __reduce__(self) -> tuple[object, ...]:
        clients = [reference() for reference in _clients.valuerefs()]
        configured = [client.settings for client in clients if client and client.settings.modules]
        # A callback may not be picklable.
        settings = [each.replace(on_event=None) for each in (*configured, *_inherited.values())]
        return _receive, (settings,)


def _receive(configured: list[Settings]) -> _Carrier:
    for settings in configured:
        # In the child, __main__ is the code of multiprocessing, and the program's is __mp_main__.
        settings.parents_modules = settings.modules - {"", "__main__", "__mp_main__"}
        module, line, ordinal = settings.origin
        settings.origin = ("__mp_main__" if module == "__main__" else module, line, ordinal)
        if supervisor := _clients.get(settings.origin):
            _apply(supervisor, settings)
        elif module:
            _inherited[settings.origin] = settings
    return _Carrier()


def _apply(supervisor: Supervisor, settings: Settings) -> None:
    supervisor.configure(settings.replace(on_event=supervisor.settings.on_event))


def _statement() -> tuple[str, int]:
    """Return the module and line of the running top-level statement. A thread may have none."""
    frame: FrameType | None = sys._getframe()
    while frame and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    return (frame.f_globals.get("__name__", ""), frame.f_lineno) if frame else ("", 0)
