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

# PostgreSQL rejects this statement outside a transaction. GUARD takes the same table lock.
_REQUIRE_TRANSACTION = "LOCK TABLE redlatch_fences IN ROW EXCLUSIVE MODE"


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
    await _execute(cursor, GUARD, (resource, fence, digest), blocking)
    admitted = cursor.rowcount == 1
    info = getattr(getattr(cursor, "connection", None), "info", None)
    status = getattr(info, "transaction_status", None)
    if status is None:
        await _execute(cursor, _REQUIRE_TRANSACTION, (), blocking)
    elif status == _IDLE:
        raise ValueError("the connection is in autocommit mode: begin a transaction first")
    return admitted


async def _execute(cursor: Cursor, query: str, parameters: object, blocking: bool) -> None:
    pending = cursor.execute(query, parameters)
    if isinstance(pending, Awaitable):
        if blocking:
            if isinstance(pending, Coroutine):
                pending.close()
            raise TypeError("the cursor is asynchronous: use guard_transaction_async")
        await pending
