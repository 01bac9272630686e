"""Detects that an exception has left a database transaction unable to commit.

PostgreSQL turns the commit of such a transaction into a rollback, and so does Django. Neither
reports an error, so hiding the exception would lose the caller's writes.
"""

import sys
from collections.abc import Iterator
from typing import Any

_IN_ERROR = 3  # libpq's status in an aborted transaction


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
    import traceback

    psycopg = sys.modules.get("psycopg")
    cursor_types = (psycopg.Cursor, psycopg.AsyncCursor) if psycopg else ()
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        if hasattr(error, "pgcode") and (cursor := getattr(error, "cursor", None)):  # psycopg2
            yield cursor
        # The errors of psycopg do not refer to their cursor, but its method is in the traceback.
        for frame, _ in traceback.walk_tb(error.__traceback__):
            if issubclass(type(receiver := frame.f_locals.get("self")), cursor_types):
                yield receiver
        error = error.__cause__ or error.__context__
