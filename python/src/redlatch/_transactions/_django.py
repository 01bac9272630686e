"""The adapter for Django, and everything that the package assumes about its connections.

A connection belongs to a thread. Django reports neither a write nor a rollback, so a transaction
wraps the connection's statements, and the methods that end it.

Django's list of commit hooks serves as the log of changes. A hook that the holder registers counts
as a change too, because a rollback drops it.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from importlib import import_module
from typing import Any

from . import _postgresql, _rules, _statements
from ._interface import Change, Transaction, Watch

_ATTRIBUTE = "_redlatch_transaction"

# These methods of a cursor can write, and bypass the wrappers of execute.
_DIRECT_METHODS = "callproc", "copy", "copy_from", "copy_expert"


def is_in_atomic_block() -> bool:
    """Report whether the caller is in an atomic block."""
    return bool(_in_atomic_block())


def transactions() -> list[Transaction]:
    """Return the caller's transactions that commit at the end of an atomic block."""
    if "django.db" not in sys.modules:  # every lock pays for this path
        return []
    return [_transaction_of(each) for each in _outside_tests() if each.commit_on_exit]


def watch() -> list[Watch]:
    """Watch the caller's transactions. One that begins later ends before the lock's block does."""
    own = transactions()
    return [_Watch(own)] if own else []


def visible_to_loads() -> list[Transaction]:
    """Return the caller's transactions, including those that the program commits itself."""
    return [_transaction_of(each) for each in _outside_tests()]


@contextmanager
def record_queries() -> Iterator[set[Transaction]]:
    """Yield a set that collects the caller's transactions that run a statement."""

    def execute(transaction: Transaction, run: Callable[..., object], *args: Any) -> object:
        queried.add(transaction)
        return run(*args)

    queried: set[Transaction] = set()
    with ExitStack() as wrappers:
        for connection in _outside_tests():
            wrapper = partial(execute, _transaction_of(connection))
            wrappers.enter_context(connection.execute_wrapper(wrapper))
        yield queried


def on_commit(hook: Callable[[], object]) -> None:
    """Call a hook after each transaction that the caller's own code has begun, even in a test."""
    for connection in _in_atomic_block():
        if not all(map(_is_test, connection.atomic_blocks)):
            connection.on_commit(hook)


def needs_rollback() -> bool:
    """Report whether Django will turn one of the caller's commits into a rollback."""
    return any(each and each.needs_rollback for each in _connections())


def observe_writes() -> None:
    """Log the first write of each later transaction, unless its server can report that."""
    if "django.db" in sys.modules:
        _observe_new_connections()
        for connection in filter(None, _connections()):
            _observe(connection)


@cache
def _observe_new_connections() -> None:
    import_module("django.db.backends.signals").connection_created.connect(_observe)


def _observe(connection: Any, **_: object) -> None:
    if connection.vendor == "postgresql" or _log_first_write in connection.execute_wrappers:
        return
    connection.execute_wrappers.insert(0, _log_first_write)  # the program pops its own
    if _is_outside_test(connection):
        # The transaction may already have written. This entry belongs to no savepoint.
        connection.run_on_commit.append((set(), _do_nothing, False))


def _log_first_write(execute: Callable[..., object], sql: object, *rest: Any) -> object:
    connection = rest[-1]["connection"]
    is_clean = not connection.run_on_commit and _is_outside_test(connection)
    if is_clean and _may_write(str(sql)):
        connection.on_commit(_do_nothing)
    return execute(sql, *rest)


def _may_write(sql: str) -> bool:
    """Count every WITH, because its functions may write. Django commits a read too."""
    return _statements.command(sql) == "WITH" or _statements.may_write(sql)


def _do_nothing() -> None:
    pass


def _connections() -> list[Any]:
    """Return the caller's connection for each database, or None where it has not created one.

    Every lock needs them. The public connections.all looks up each twice, and a lookup is slow.
    """
    handler: Any = getattr(sys.modules.get("django.db"), "connections", None)
    databases = getattr(handler, "__dict__", {}).get("settings", ())  # set by the first connection
    return [getattr(handler._connections, alias, None) for alias in databases]


def _in_atomic_block() -> list[Any]:
    if "django.db" not in sys.modules:
        return []
    return [each for each in _connections() if getattr(each, "atomic_blocks", ())]


def _outside_tests() -> list[Any]:
    return [each for each in _in_atomic_block() if _is_outside_test(each)]


def _is_outside_test(connection: Any) -> bool:
    """Report whether a connection is in a transaction that can commit."""
    return bool(connection.atomic_blocks) and not _is_test(connection.atomic_blocks[0])


def _is_test(block: object) -> bool:
    """Report whether an atomic block is one in which Django's TestCase wraps a test."""
    return getattr(block, "_from_testcase", False)


def _transaction_of(connection: Any) -> _Transaction:
    return vars(connection).get(_ATTRIBUTE) or _Transaction(connection)


class _Watch(Watch):
    def __init__(self, transactions: list[Transaction]) -> None:
        self._positions = {each: each.next_position() for each in transactions}

    def finish(self) -> list[Change]:
        changes = (Change(*watched) for watched in self._positions.items())
        return [change for change in changes if change.exists()]


class _Transaction(Transaction):
    """Observes the outermost transaction of a connection until it ends."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._has_ended = False
        self._commit = connection.commit
        self._rollback = connection.rollback
        ours = {
            _ATTRIBUTE: self,
            "commit": self._commit_and_release,
            "rollback": partial(self._discard, connection.rollback),
            "close": partial(self._discard, connection.close),
            "cursor": partial(self._open_cursor, connection.cursor),
        }
        self._replaced = {name: vars(connection).get(name) for name in ours}
        vars(connection).update(ours)
        connection.execute_wrappers.insert(0, self._execute)  # the program pops its own

    def log(self) -> list[Any]:
        hooks: list[Any] = self._connection.run_on_commit
        return hooks

    def entry(self, position: int) -> object:
        hook: Any = super().entry(position)
        return hook and hook[0]  # the rollback of a savepoint copies the tuples, but not their sets

    def is_open(self) -> bool:
        return not self._has_ended

    def report_end(self) -> None:
        """Do nothing, because the connection's methods have been wrapped."""

    def may_have_written(self) -> bool:
        connection = self._connection
        if not connection.connection or connection.needs_rollback:
            return True
        if connection.vendor == "postgresql":
            return _postgresql.may_have_written(connection.connection)
        # Before a manual transaction's first atomic block, writes are not logged.
        return bool(self.log()) or not connection.commit_on_exit

    def after_commit(self, hook: Callable[[], object]) -> None:
        self._connection.on_commit(hook)

    def blocks_another(self) -> bool:
        is_postgresql = self._connection.vendor == "postgresql"
        driver = self._connection.connection
        return bool(is_postgresql and driver) and _postgresql.blocks_another(driver)

    def _execute(self, execute: Callable[..., object], sql: object, *rest: object) -> object:
        if self.missing_entries() and _may_write(str(sql)):
            self._log_write()
        return execute(sql, *rest)

    def _open_cursor(self, open_cursor: Callable[[], Any]) -> Any:
        cursor = open_cursor()
        if self._connection.vendor != "sqlite":
            for name in _DIRECT_METHODS:
                if method := getattr(cursor, name, None):
                    setattr(cursor, name, partial(self._write_directly, method))
        return cursor

    def _write_directly(self, method: Callable[..., object], *args: Any, **kwargs: Any) -> object:
        self._log_write()
        return method(*args, **kwargs)

    def _log_write(self) -> None:
        if self._has_ended or not self._connection.in_atomic_block:
            return
        for _ in range(self.missing_entries()):  # the log does not grow if on_commit is a mock
            self._connection.on_commit(_do_nothing)

    def _commit_and_release(self) -> None:
        """Commit and release, or roll back and raise LockLost."""
        if self._connection.in_atomic_block:
            self._commit()  # Django raises an error, and the transaction continues
            return
        committed = False
        try:
            self._confirm_locks()
            will_roll_back = _postgresql.is_aborted(self._connection.connection)
            self._commit()
            committed = not will_roll_back
        finally:
            self._end(committed)

    def _confirm_locks(self) -> None:
        try:
            _rules.confirm(self)
        except BaseException:
            self._rollback()  # Django would not, and MySQL would then commit
            raise

    def _discard(self, method: Callable[[], object]) -> None:
        """Roll back or close, and release if that has ended the transaction."""
        try:
            method()
        finally:
            if self._connection.closed_in_transaction or not self._connection.in_atomic_block:
                self._end(committed=False)

    def _end(self, committed: bool) -> None:
        if self._has_ended:
            return
        self._has_ended = True
        try:
            self._connection.execute_wrappers.remove(self._execute)
            for name, previous in self._replaced.items():
                vars(self._connection).pop(name, None)  # the end of a mock can have deleted it
                if previous:
                    setattr(self._connection, name, previous)
        finally:
            _rules.end(self, committed)
