"""Inspects the application's database transactions.

An exception can leave a transaction unable to commit. PostgreSQL turns the commit of such a
transaction into a rollback, and so does Django. Neither reports an error, so hiding the exception
would lose the caller's writes.
"""

import sys
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from . import _log

_IN_ERROR = 3  # libpq's status in an aborted transaction

_warned: dict[str, object] = {}  # setdefault chooses one thread without a mutex


class DjangoTransaction(NamedTuple):
    """The outermost atomic block of a connection."""

    connection: Any
    block: object

    def is_open(self) -> bool:
        """Report whether the block has yet to end."""
        return self.block in self.connection.atomic_blocks


def open_in_django() -> list[DjangoTransaction]:
    """Return the caller's transactions, except those in which Django's TestCase wraps a test."""
    connections: Any = getattr(sys.modules.get("django.db"), "connections", None)
    if not hasattr(connections, "all") or not sys.modules["django.conf"].settings.configured:
        return []
    if sys.modules["django"].VERSION < (4, 1):  # it does not mark the blocks of tests
        return []
    transactions = []
    for connection in connections.all(initialized_only=True):
        blocks = getattr(connection, "atomic_blocks", ())
        if own := [block for block in blocks if not getattr(block, "_from_testcase", False)]:
            transactions.append(DjangoTransaction(connection, own[0]))
    return transactions


def _may_have_transaction(connections: Any) -> bool:
    """Rule out a transaction quickly, because Django's public lookup would slow every lock.

    This reads asgiref's private storage for the thread and the task. If that has an unknown form,
    the public lookup decides. It serves only a warning, because a later asgiref could mislead it.
    """
    try:
        storage = connections._connections._storage.__dict__
        for alias in storage:
            if alias != "cvar" and storage[alias].in_atomic_block:
                return True
        task_storage = storage["cvar"]._data.get(None) if "cvar" in storage else None
        if task_storage:  # it is a dict in older versions of asgiref
            for connection in getattr(task_storage, "data", task_storage).values():
                if connection.in_atomic_block:
                    return True
    except Exception:
        return hasattr(connections, "all")  # it may be missing, or replaced by a test
    return False


def open_before_lock() -> list[DjangoTransaction]:
    """Return the transactions to pass to warn_if_uncommitted after the lock's release."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    return open_in_django() if not _warned and _may_have_transaction(connections) else []


def warn_if_uncommitted(transactions: Iterable[DjangoTransaction], name: object) -> None:
    """Log a warning, once in each process, if a lock was released before a commit."""
    if not any(transaction.is_open() for transaction in transactions):
        return
    marker = object()
    is_first = _warned.setdefault("early release", marker) is marker
    if is_first:
        _log.warning(
            "lock %r was released inside a Django transaction that began before it, so the next "
            "holder can miss this one's writes: put the transaction inside the lock (with "
            "ATOMIC_REQUESTS, also mark the view transaction.non_atomic_requests), and check other "
            "locks, because this warning is not repeated",
            name,
        )


def aborted_by(error: BaseException) -> bool:
    """Report whether a transaction of Django, psycopg or psycopg2 is still aborted."""
    return _django_will_roll_back() or any(
        not cursor.connection.closed and cursor.connection.info.transaction_status == _IN_ERROR
        for cursor in _failed_cursors(error)
    )


def _django_will_roll_back() -> bool:
    db = sys.modules.get("django.db")
    if db is None or not sys.modules["django.conf"].settings.configured:
        return False
    return any(connection.needs_rollback for connection in db.connections.all())


def _failed_cursors(error: BaseException | None) -> Iterator[Any]:
    """Yield the PostgreSQL cursors that raised the error or one of its causes."""
    psycopg = sys.modules.get("psycopg")
    cursor_types = (psycopg.Cursor, psycopg.AsyncCursor) if psycopg else ()
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if hasattr(error, "pgcode") and (cursor := getattr(error, "cursor", None)):  # psycopg2
            yield cursor
        # The errors of psycopg do not refer to their cursor, but its method is in the traceback.
        entry = error.__traceback__
        while entry:
            if issubclass(type(receiver := entry.tb_frame.f_locals.get("self")), cursor_types):
                yield receiver
            entry = entry.tb_next
        error = error.__cause__ or error.__context__
