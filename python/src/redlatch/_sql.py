"""Runs statements through the application's database library, without importing it."""

from __future__ import annotations

from collections.abc import Awaitable, Coroutine
from typing import Any, Protocol

# Only MySQL executes the comment. Asking the server works with any driver and any wrapper.
_TWO_ROWS_ON_MYSQL = "SELECT 1 /*! UNION SELECT 2 */"

_IDLE = 0  # libpq's status outside a transaction


class Database(Protocol):
    """A DB-API cursor, a SQLAlchemy session or connection, or an asyncpg connection."""

    def execute(self, *args: Any, **kwargs: Any) -> object:
        """Run a statement."""


async def session(database: Any, blocking: bool) -> Session:
    """Return the Session for a Database."""
    if hasattr(database, "get_bind"):  # a SQLAlchemy session
        database = await _resolve(database.connection(), blocking)
    if hasattr(database, "exec_driver_sql"):
        return _SQLAlchemy(database, blocking)
    if hasattr(database, "is_in_transaction"):
        return _Asyncpg(database, blocking)
    if hasattr(database, "rowcount"):
        return Session(database, blocking)
    raise TypeError(
        "pass a cursor, a SQLAlchemy session or connection, or an asyncpg connection, "
        f"not {type(database).__name__}"
    )


class Session:
    """Runs statements with %s parameters on a DB-API cursor. Subclasses adapt other libraries."""

    def __init__(self, database: Any, blocking: bool) -> None:
        self._database = database
        self._blocking = blocking

    async def execute(self, query: str, *parameters: object) -> int:
        """Run a statement, and return the number of rows that it changed."""
        result = await self._run(query, parameters)
        return int(result.rowcount)

    async def count(self, query: str, *parameters: object) -> int:
        """Return the number of rows of a query, which an unbuffered cursor's rowcount is not."""
        result = await self._run(query, parameters)
        return len(await _resolve(result.fetchall(), self._blocking))

    async def is_mysql(self) -> bool:
        """Report whether the server is MySQL or MariaDB."""
        if self.in_transaction() is not None or not hasattr(self._database, "fetchall"):
            return False
        return await self.count(_TWO_ROWS_ON_MYSQL) == 2

    def in_transaction(self) -> bool | None:
        """Report whether a transaction is open. Only some PostgreSQL and SQLite drivers know."""
        connection = self._connection()
        if self._is_sqlite():
            return bool(connection.in_transaction)
        if hasattr(connection, "is_in_transaction"):
            return bool(connection.is_in_transaction())
        status = getattr(getattr(connection, "info", None), "transaction_status", None)
        return None if status is None else bool(status != _IDLE)

    def _connection(self) -> Any:
        """Return the driver's connection, or None."""
        return getattr(self._database, "connection", None)

    def _is_sqlite(self) -> bool:
        return hasattr(self._connection(), "total_changes")

    async def _run(self, query: str, parameters: tuple[object, ...]) -> Any:
        """Run a statement, and return an object with rowcount and fetchall."""
        if self._is_sqlite() and not hasattr(self._database, "db"):  # Django requires %s
            query = query.replace("%s", "?")
        await _resolve(self._database.execute(query, parameters), self._blocking)
        await self._sync_pipeline()
        return self._database

    async def _sync_pipeline(self) -> None:
        """Wait for the result in psycopg's pipeline mode. A nested pipeline does so as it ends."""
        connection = self._connection()
        if not getattr(getattr(connection, "pgconn", None), "pipeline_status", None):
            return
        nested = connection.pipeline()
        if hasattr(nested, "__aenter__"):
            async with nested:
                return
        with nested:
            return


class _SQLAlchemy(Session):
    async def is_mysql(self) -> bool:
        return self._database.dialect.name in ("mysql", "mariadb")

    def _connection(self) -> Any:
        return getattr(
            self._database, "sync_connection", self._database
        ).connection.driver_connection

    async def _run(self, query: str, parameters: tuple[object, ...]) -> Any:
        style = self._database.dialect.paramstyle
        if style == "numeric_dollar":
            query = _numbered(query)
        elif style == "qmark":
            query = query.replace("%s", "?")
        return await _resolve(self._database.exec_driver_sql(query, parameters), self._blocking)


class _Asyncpg(Session):
    async def execute(self, query: str, *parameters: object) -> int:
        pending = self._database.execute(_numbered(query), *parameters)
        status = await _resolve(pending, self._blocking)  # such as "INSERT 0 1"
        return int(status.split()[-1])

    def _connection(self) -> Any:
        return self._database


def _numbered(query: str) -> str:
    return query % tuple(f"${n + 1}" for n in range(query.count("%s")))


async def _resolve(result: object, blocking: bool) -> Any:
    if not isinstance(result, Awaitable):
        return result
    if not blocking:
        return await result
    if isinstance(result, Coroutine):
        result.close()
    raise TypeError("the connection is asynchronous: use guard_transaction_async")
