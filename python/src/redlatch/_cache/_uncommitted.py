"""Keeps a load from publishing rows that its Django transaction may still roll back."""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from weakref import WeakValueDictionary

from .. import _transactions
from .._agent._blocking import BlockingConnection
from .._agent._connection import Transport


def _open_connections(transport: Transport) -> list[Any]:
    """Return the caller's connections that are in a transaction, other than that of a TestCase."""
    if transport is not BlockingConnection:  # Django has no asynchronous transactions
        return []
    connections = _transactions.in_atomic_block()
    return [each for each in connections if not _transactions.is_test(each.atomic_blocks[0])]


def has_writes(transport: Transport) -> bool:
    """Report whether one of the caller's transactions may have changed rows."""
    return any(map(may_have_written, _open_connections(transport)))


def may_have_written(connection: Any) -> bool:
    """Report whether a transaction may have changed rows. Only PostgreSQL can rule that out."""
    is_usable = connection.connection and not connection.needs_rollback
    if connection.vendor != "postgresql" or not is_usable or _transactions.is_aborted(connection):
        return True
    with connection.connection.cursor() as cursor:  # it bypasses the program's wrappers
        cursor.execute("SELECT txid_current_if_assigned() IS NOT NULL")
        return bool(cursor.fetchone()[0])


@contextmanager
def record_queries(transport: Transport) -> Iterator[set[Any]]:
    """Yield a set that collects the connections whose transactions run a statement."""

    def execute(run: Callable[..., object], *args: Any) -> object:
        *_, context = args
        queried.add(context["connection"])
        return run(*args)

    queried: set[Any] = set()
    with ExitStack() as wrappers:
        for connection in _open_connections(transport):
            wrappers.enter_context(connection.execute_wrapper(execute))
        yield queried


class _Hook:
    """Calls an action after a number of commits."""

    def __init__(self, commits: int, action: Callable[[], object]) -> None:
        self._remaining = commits
        self.action: Callable[[], object] | None = action

    def __call__(self) -> None:
        self._remaining -= 1
        if not self._remaining and self.action:
            self.action()


_hooks: WeakValueDictionary[object, _Hook] = WeakValueDictionary()  # by thread and entry


def after_commits(connections: list[Any], entry: object, action: Callable[[], object]) -> None:
    """Call action after the last of the connections has committed, unless one rolls back.

    It cancels the thread's earlier action for the entry. Otherwise, a loop in one transaction would
    retain a value for each call.
    """
    key = threading.get_ident(), entry
    if earlier := _hooks.get(key):
        earlier.action = None
    hook = _hooks[key] = _Hook(len(connections), action)
    for connection in connections:
        connection.on_commit(hook)
