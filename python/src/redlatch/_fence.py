"""Checks a fence inside a DB-API transaction, as Go's fence.GuardTx does.

A test keeps these statements equal to those in the directory fence.
"""

from collections.abc import Awaitable, Coroutine
from typing import Any, Protocol

FENCE_SCHEMA = """
CREATE TABLE IF NOT EXISTS redlatch_fences (
    resource text PRIMARY KEY,
    fence    bigint NOT NULL,
    holder   text NOT NULL
);
"""

GUARD = """
INSERT INTO redlatch_fences AS last (resource, fence, holder) VALUES (%s, %s, %s)
ON CONFLICT (resource) DO UPDATE SET fence = excluded.fence, holder = excluded.holder
WHERE last.fence < excluded.fence OR last.fence = excluded.fence AND last.holder = excluded.holder
"""

_IDLE = 0  # libpq's status outside a transaction


class Cursor(Protocol):
    """A cursor for PostgreSQL with %s parameters, such as psycopg's or Django's."""

    @property
    def rowcount(self) -> int:
        """How many rows the last statement changed."""

    def execute(self, query: Any, parameters: Any, /) -> object:
        """Run a statement."""


async def admits(cursor: Cursor, resource: str, fence: int, digest: str, blocking: bool) -> bool:
    """Record the holder as the resource's writer, unless a later holder has written."""
    if not fence:
        raise ValueError("the lock has no fence: use a store that issues fences")
    if not hasattr(cursor, "rowcount"):
        raise TypeError(f"pass a cursor, not a {type(cursor).__name__}")
    pending = cursor.execute(GUARD, (resource, fence, digest))
    if isinstance(pending, Awaitable):
        if blocking:
            if isinstance(pending, Coroutine):
                pending.close()
            raise TypeError("the cursor is asynchronous: use guard_transaction_async")
        await pending
    info = getattr(getattr(cursor, "connection", None), "info", None)
    if getattr(info, "transaction_status", None) == _IDLE:
        raise ValueError("the connection is in autocommit mode: begin a transaction first")
    return cursor.rowcount == 1
