"""The adapter for SQLAlchemy 2, and everything that the package assumes about it.

A session or a connection belongs to no thread. Its transaction therefore joins the watches of
whichever context uses it. A session's transaction includes its connections and its unflushed
changes. AsyncSession and the other wrappers have a Session inside.

Statements are observed through the dialect's events, because a listener on Engine slows every
query. Only a connection whose transaction keeps something gets listeners of its own.
"""

import operator
import re
import sys
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from .._caller import identify
from .._system import _platform
from . import _postgresql, _rules, _statements
from ._interface import Change, Runner, Transaction, Watch

_OF_SESSION = "_redlatch_transaction"  # the attribute that has a session's transaction
_OF_CONNECTION = "_redlatch_transactions"  # several sessions can join a connection

_SAVEPOINT = r"(?i)\s*(SAVEPOINT|ROLLBACK TO(?: SAVEPOINT)?)\s+(\S+)"

# MySQL's other statements that may write commit implicitly. Its functions hardly ever write.
_MYSQL_INDIRECT_WRITES = "CALL", "DO", "EXECUTE", "LOAD"

_MAX_COMPARED = 100  # unflushed objects; comparing more for each lock would take quadratic time

_mutex = threading.RLock()
_listens_to_core = _listens_to_sessions = False

_caller: ContextVar[_Caller | None] = ContextVar("redlatch caller", default=None)
_watches: ContextVar[tuple[weakref.ref[_Watch], ...]] = ContextVar("redlatch watches", default=())


def listen() -> bool:
    """Listen to the imported parts of SQLAlchemy, and report whether there is one."""
    global _listens_to_core, _listens_to_sessions
    if _listens_to_sessions or "sqlalchemy" not in sys.modules:
        return _listens_to_sessions
    # A class is missing while another thread is importing its module.
    engine = getattr(sys.modules["sqlalchemy"], "Engine", None)
    session = getattr(sys.modules.get("sqlalchemy.orm"), "Session", None)
    if _listens_to_core and not session:
        return True
    with _mutex:
        if engine and not _listens_to_core:
            _listen(engine, _CORE_LISTENERS)
            _listens_to_core = True
        if engine and session and not _listens_to_sessions:
            _listen(session, _SESSION_LISTENERS, insert=True)  # an earlier listener could raise
            _adopt_open_sessions()
            _listens_to_sessions = True
    return _listens_to_core


def transactions() -> list[Transaction]:
    """Return the open transactions that the caller has used."""
    if not _caller.get():
        return []
    caller = _current_caller()
    return [each for each in caller.transactions() if each not in caller.only_watched]


def watch() -> list[Watch]:
    """Watch the transactions that the caller uses from now on."""
    return [_Watch(_current_caller())] if _listens_to_core else []


def note_sessions(values: Iterable[object]) -> None:
    """Count the sessions among the values as the caller's.

    A dependency of FastAPI opens a session, and loads objects, in another thread and context.
    """
    for session in map(_as_session, values) if _listens_to_sessions else ():
        if session is not None and (transaction := _of_session(session)):
            transaction.assign_to_caller()


def note_objects(values: Iterable[object]) -> None:
    """Watch the sessions of the mapped objects among the values.

    The caller cannot take their kept locks, because it may work in a session of its own.
    """
    for session in map(_owner_of, values) if _listens_to_sessions else ():
        if session is not None and (transaction := _of_session(session)):
            is_used = transaction in transactions()
            transaction.assign_to_caller()
            if not is_used:
                _current_caller().only_watched.add(transaction)


def _as_session(value: Any) -> Any:
    """Return the Session that a value is or wraps, or None."""
    orm, kind = sys.modules["sqlalchemy.orm"], type(value)  # isinstance would evaluate a proxy
    if issubclass(kind, orm.Session):
        return value
    if issubclass(kind, getattr(sys.modules.get("sqlalchemy.ext.asyncio"), "AsyncSession", ())):
        return value.sync_session
    return None


def _owner_of(value: Any) -> Any:
    """Return the Session that a mapped object belongs to, or None."""
    orm = sys.modules["sqlalchemy.orm"]
    if "__mapper__" in vars(type(value)):
        with suppress(orm.exc.UnmappedInstanceError):  # as after SQLModel's model_construct
            return orm.object_session(value)
    return None


@contextmanager
def record_queries() -> Iterator[set[Transaction]]:
    """Yield a set that, in the end, has the open transactions that the caller has used."""
    queried: set[Transaction] = set()
    load = _Watch(_current_caller()) if _listens_to_core else None
    yield queried
    if load:
        load.is_finished = True
        queried.update(each for each in load.positions.copy() if each.is_open())


class _Caller:
    """A thread or task in one context.

    The context alone does not identify a caller, because tasks inherit it. Neither does the thread,
    because FastAPI's threads serve many requests.
    """

    def __init__(self, identity: object) -> None:
        self.identity = identity
        self.only_watched: weakref.WeakSet[_Transaction] = weakref.WeakSet()  # see note_objects
        self._used: list[weakref.ref[_Transaction]] = []

    def transactions(self) -> list[_Transaction]:
        return [each for ref in self._used if (each := ref()) and each.is_open()]

    def add(self, transaction: _Transaction) -> None:
        others = [r for r in self._used if (t := r()) and t is not transaction and t.is_open()]
        self._used = [*others, weakref.ref(transaction)]
        self.only_watched.discard(transaction)


def _current_caller() -> _Caller:
    _, identity = identify()
    caller = _caller.get()
    if caller is None or caller.identity != identity:
        _caller.set(caller := _Caller(identity))
    return caller


class _Watch(Watch):
    """Watches the transactions that this context uses, or the work that it starts."""

    def __init__(self, caller: _Caller) -> None:
        self.positions: dict[_Transaction, int] = {}
        self._caller = caller
        # No event reports a change to a loaded object, so the caller's sessions are compared.
        self._before = {each: each.unflushed_values() for each in caller.transactions()}
        self.is_finished = False
        running = [ref for ref in _watches.get() if (other := ref()) and not other.is_finished]
        _watches.set((*running, weakref.ref(self)))

    def add(self, transaction: _Transaction) -> None:
        if self.is_finished:
            return
        for other in self.positions.copy():  # a lock can outlast many transactions
            if not other.is_open():
                self.positions.pop(other, None)
        self.positions[transaction] = transaction.next_position()

    def finish(self) -> list[Change]:
        for each, before in self._before.items():
            is_unused = each.caller is self._caller and each not in self.positions
            if is_unused and _may_differ(before, each.unflushed_values()):
                self.add(each)
        self.is_finished = True
        changes = []
        for transaction, position in self.positions.copy().items():
            if not transaction.is_open():
                continue
            transaction.forget_settled_writes()
            if transaction.has_unflushed_changes():
                transaction.log_change()
            if len(transaction.log()) > position:
                changes.append(Change(transaction, position))
                self._caller.add(transaction)  # another thread may have used it for this caller
        return changes


def _items_of(value: Any) -> Iterable[object]:
    """Return the items of a collection or a JSON value, which a program changes in place."""
    if issubclass(type(value), dict):
        return *value, *value.values()
    return (*value,) if issubclass(type(value), (list, set)) else ()


def _may_differ(before: list[object] | None, after: list[object] | None) -> bool:
    if before is None or after is None:
        return True
    return len(before) != len(after) or any(map(operator.is_not, before, after, strict=True))


class _Transaction(Transaction):
    """The transaction of a session or a connection. It keeps neither of them alive."""

    caller: _Caller | None = None  # the latest one
    has_written = False  # whether the database has uncommitted writes
    has_failed = False  # whether a statement has failed
    will_roll_back = False  # whether the database is turning the commit into a rollback
    is_committing = False  # whether its session has begun to commit
    interruption: BaseException | None = None  # of the releases that follow the commit
    _is_in_doubt = False  # whether only the database knows if the running statement writes
    _is_batch = False  # whether its session has more than _MAX_COMPARED unflushed objects
    _has_ended = False
    _finalizer: weakref.finalize[Any, Any] | None = None  # set by report_end
    _used_at = 0.0  # set from report_end on
    _inquiry: Any = None  # the task of blocks_another

    def __init__(self, root: Any, session: Any = None) -> None:
        self._root = weakref.ref(root)  # SQLAlchemy's own object for the transaction
        self._session = None if session is None else weakref.ref(session)
        self._connections: list[weakref.ref[Any]] = []
        self._written: weakref.WeakSet[Any] | None = None  # the connections' own transactions
        self._log: list[object] = []
        self._savepoints: dict[object, int] = {}  # and the length that the log had
        self._hooks: list[Callable[[], object]] = []

    def log(self) -> list[Any]:
        return self._log

    def is_open(self) -> bool:
        root = None if self._has_ended else self._root()
        return root is not None and (self._session is not None or root.is_active)

    def report_end(self) -> None:
        self._used_at = _platform.now()
        if self._finalizer is None and (root := self._root()):
            self._finalizer = weakref.finalize(root, _after_collection, weakref.ref(self))
            self._finalizer.atexit = False  # a later handler may commit
            for connection in self.connections():
                _listen(connection, _CONNECTION_LISTENERS)

    def may_have_written(self) -> bool:
        return self.has_written or self.has_unflushed_changes()

    def after_commit(self, hook: Callable[[], object]) -> None:
        self.report_end()
        self._hooks.append(hook)

    def blocks_another(self) -> bool:
        """For an asynchronous driver, it reports the result of the previous call."""
        connections = [each for each in self.connections() if each.dialect.name == "postgresql"]

        def inquire() -> bool:
            usable = (each for each in connections if _is_usable(each))
            return any(_postgresql.blocks_another(each.connection) for each in usable)

        if not any(each.dialect.is_async for each in connections):
            return inquire()
        loop, _ = identify()
        previous = self._inquiry
        if previous and not previous.done():
            return False
        if previous and not previous.cancelled() and previous.result():
            self._inquiry = None
            return True
        if loop:
            self._inquiry = loop.create_task(_concurrency().greenlet_spawn(inquire))
        return False

    def idle_time(self) -> float:
        return _platform.now() - self._used_at

    def async_runner(self) -> Runner | None:
        """An AsyncSession calls its Session in a greenlet, which can await."""
        current = getattr(sys.modules.get("greenlet"), "getcurrent", None)
        if not (current and getattr(current(), "__sqlalchemy_greenlet_provider__", False)):
            return None
        concurrency = _concurrency()
        runner: Runner = getattr(concurrency, "await_", None) or concurrency.await_only
        return runner

    def has_session(self) -> bool:
        return self._session is not None

    def ends_with_connection(self) -> bool:
        """Report whether a connection's commit ends it, and no event of a session will follow."""
        if not self.has_session():
            return True
        is_complete = len(self._connections) == 1 and not self.has_unflushed_changes()
        return is_complete and not self.is_committing

    def has_unflushed_changes(self) -> bool:
        session = self._session() if self._session and not self._has_ended else None
        if session is None:
            return False
        # Session.is_modified is more exact, but it can run a query, which fails in an AsyncSession.
        return bool(session.identity_map.check_modified() or session.new or session.deleted)

    def unflushed_values(self) -> list[object] | None:
        """Return the changed persistent objects and their attributes, or None if there are many."""
        session = self._session() if self._session and not self._has_ended else None
        if session is None:
            return []
        instances = () if self._is_batch else (*session.dirty, *session.deleted)
        self._is_batch = self._is_batch or len(instances) > _MAX_COMPARED
        if self._is_batch:
            return None
        values = [value for each in instances for value in (each, *vars(each).values())]
        return [*values, *(item for value in values for item in _items_of(value))]

    def connections(self) -> list[Any]:
        return [connection for ref in self._connections if (connection := ref())]

    def join(self, connection: Any) -> None:
        """Receive the statements of a connection."""
        self._connections.append(weakref.ref(connection))
        vars(connection)[_OF_CONNECTION] = [*_transactions_of(connection), self]
        if self._finalizer:
            _listen(connection, _CONNECTION_LISTENERS)

    def assign_to_caller(self) -> None:
        self.caller = _current_caller()
        self.caller.add(self)

    def use(self) -> None:
        """Join the watches of the current context."""
        if self._finalizer:
            self._used_at = _platform.now()
        if self.caller is None or self.caller is not _caller.get():
            self.assign_to_caller()
        for ref in _watches.get():
            if (watch := ref()) and self not in watch.positions:
                watch.add(self)

    def execute(self, connection: Any, statement: str) -> None:
        """Record a statement that is about to run."""
        self.use()
        if savepoint := re.match(_SAVEPOINT, statement):
            key = id(connection), savepoint[2]
            if savepoint[1].upper() == "SAVEPOINT":
                self.begin_savepoint(key)
            else:
                self.roll_back_to(key)
            return
        self._is_in_doubt = False
        is_news = self.missing_entries() or not self.has_written
        if _statements.command(statement) == "COMMIT":
            _rules.confirm(self)
            if self.has_failed and _is_aborted(connection):
                self.roll_back_to(None)
            _listen(connection, _STATEMENT_LISTENERS)
        elif is_news and _statements.may_write(statement) and not _is_autocommit(connection):
            # Only a watch is worth a question to the database.
            if _is_watched() and not _counts_as_write(connection, statement):
                self._is_in_doubt = True
                _listen(connection, _STATEMENT_LISTENERS)
            else:
                self._log_write(connection)

    def after_execute(self, connection: Any, statement: str, is_streamed: bool) -> None:
        """Record the effect of a statement that execute could not predict."""
        is_in_doubt, self._is_in_doubt = self._is_in_doubt, False
        if _statements.command(statement) == "COMMIT" and len(self._connections) == 1:
            self.has_written = False
            self._release_if_nothing_is_pending()
        elif is_in_doubt and (is_streamed or _has_left_writes(connection, statement)):
            self._log_write(connection)

    def _log_write(self, connection: Any) -> None:
        self.has_written = True
        self.log_change()
        if self.has_session() and (own := connection.get_transaction()):
            self._written = self._written or weakref.WeakSet()
            self._written.add(own)

    def forget_settled_writes(self) -> None:
        """Forget the writes if the program has ended them on the session's connections."""
        if self._written is not None and not any(own.is_active for own in self._written):
            self._written = None
            self.has_written = False
            self._log.clear()

    def log_change(self) -> None:
        self._log.extend(object() for _ in range(self.missing_entries()))

    def begin_savepoint(self, key: object) -> None:
        self._savepoints[key] = len(self._log)

    def roll_back_to(self, key: object) -> None:
        """Undo the changes that follow a savepoint. An unknown one precedes all of them."""
        del self._log[self._savepoints.get(key, 0) :]
        self._hooks.clear()
        self.has_written = self.has_written and bool(self._log)

    def after_flush(self) -> None:
        """Release if nothing is left to commit, as in autocommit mode."""
        self._is_batch = False
        if not self.has_written:
            self._release_if_nothing_is_pending()

    def _release_if_nothing_is_pending(self) -> None:
        if not self.has_unflushed_changes():
            self._settle(committed=True)
            self._log.clear()

    def leave_session(self) -> None:
        """End, unless the session has left its writes in a transaction that it had joined."""
        written = self.connections() if self.has_written else ()
        outer = [root for each in written if (root := each.get_transaction())]
        if not outer:
            self.end(committed=False)
            return
        self._root, self._session = weakref.ref(outer[0]), None
        if self._finalizer:
            self._finalizer.detach()
            self._finalizer = None
            self.report_end()

    def end(self, committed: bool) -> None:
        if self._has_ended:
            return
        self._has_ended = True
        if self._finalizer:
            self._finalizer.detach()
        self._settle(committed and not self.will_roll_back)

    def _settle(self, committed: bool) -> None:
        hooks, self._hooks = self._hooks, []
        _rules.end(self, committed)
        for hook in hooks if committed else ():
            hook()


def _after_collection(ref: weakref.ref[_Transaction]) -> None:
    if transaction := ref():  # it has outlived its session or connection only if it is awaited
        _rules.abandon(transaction)


def _concurrency() -> Any:
    return sys.modules["sqlalchemy.util.concurrency"]


def _is_usable(connection: Any) -> bool:
    return not (connection.closed or connection.invalidated)


def _is_autocommit(connection: Any) -> bool:
    """Report whether the connection commits each statement."""
    proxy = connection.connection
    if getattr(proxy.driver_connection, "in_transaction", False):
        return False  # on SQLite, many programs send BEGIN themselves
    try:
        return bool(connection.dialect.detect_autocommit_setting(proxy.dbapi_connection))
    except AttributeError, NotImplementedError:  # before SQLAlchemy 2.0.43, or in another dialect
        return bool(connection._is_autocommit_isolation())


def _is_watched() -> bool:
    return any((watch := ref()) and not watch.is_finished for ref in _watches.get())


def _is_aborted(connection: Any) -> bool:
    """Report whether the database would turn a commit into a rollback."""
    is_postgresql = connection.dialect.name == "postgresql"
    return is_postgresql and _postgresql.rejects_queries(connection.connection)


def _counts_as_write(connection: Any, statement: str) -> bool:
    """Report whether the text decides. On MySQL, even a failed procedure can leave writes."""
    is_mysql = connection.dialect.name in ("mysql", "mariadb")
    is_indirect_write = is_mysql and _statements.command(statement) in _MYSQL_INDIRECT_WRITES
    return is_indirect_write or _statements.changes_rows(statement)


def _has_left_writes(connection: Any, statement: str) -> bool:
    """Report whether a function, a procedure or DDL may have left something to commit.

    A program that only reads often closes its session without a commit, which would fail its job.
    """
    proxy = connection.connection
    match connection.dialect.name:
        case "postgresql":
            return _postgresql.may_have_written(proxy)
        case "sqlite":
            is_query = _statements.command(statement) == "SELECT"
            return not is_query and getattr(proxy.driver_connection, "in_transaction", True)
        case "mysql" | "mariadb":
            return False
    return True


def _transactions_of(connection: Any) -> list[_Transaction]:
    return [each for each in vars(connection).get(_OF_CONNECTION, ()) if each.is_open()]


def _listen(
    target: object, listeners: dict[str, Callable[..., None]], insert: bool = False
) -> None:
    event = sys.modules["sqlalchemy.event"]
    for name, listener in listeners.items():
        event.listen(target, name, listener, insert=insert)  # it ignores a repetition


# The events of all dialects


def _on_statement(cursor: object, statement: str, *rest: Any) -> None:
    context = rest[-1]
    if context is None:
        return
    connection = context.root_connection
    joined = _transactions_of(connection)
    if _statements.is_plain_read(statement):  # every query pays for this path
        if joined:
            joined[-1].use()
    elif transaction := joined[-1] if joined else _observe(connection):
        transaction.execute(connection, statement)


def _observe(connection: Any) -> _Transaction | None:
    """Begin to observe the transaction of a connection that has no session."""
    root = connection.get_transaction()  # there is none while the dialect sets up a connection
    if root is None or hasattr(root, "xid"):  # no event follows a two-phase commit
        return None
    transaction = _Transaction(root)
    transaction.join(connection)
    return transaction


def _on_error(context: Any) -> None:
    if context.connection is not None:
        for transaction in _transactions_of(context.connection):
            transaction.has_failed = True


_CORE_LISTENERS: dict[str, Callable[..., None]] = {
    "do_execute": _on_statement,
    "do_executemany": _on_statement,
    "do_execute_no_params": _on_statement,
    "handle_error": _on_error,
}


# The events of a connection. They precede the commit or rollback, and follow a session's flush.


def _after_statement(connection: Any, cursor: object, statement: str, *rest: Any) -> None:
    _, context, _ = rest
    is_streamed = context is not None and bool(context.execution_options.get("stream_results"))
    for transaction in _transactions_of(connection):
        transaction.after_execute(connection, statement, is_streamed)


def _before_commit(connection: Any) -> None:
    joined = _transactions_of(connection)
    if not _is_usable(connection):
        return  # the commit fails
    try:
        for transaction in joined:
            _rules.confirm(transaction)
    except BaseException:
        _roll_back(joined)
        raise
    if any(each.has_failed for each in joined) and _is_aborted(connection):
        for transaction in joined:
            transaction.will_roll_back = True
    _end_after(connection, "commit", [each for each in joined if each.ends_with_connection()])


def _roll_back(joined: list[_Transaction]) -> None:
    """Undo transactions. SQLAlchemy assumes that a failed commit has done so."""
    for transaction in joined:
        for connection in filter(_is_usable, transaction.connections()):
            try:
                connection.connection.rollback()
            except Exception as error:
                connection.invalidate(error)
        transaction.end(committed=False)


def _before_rollback(connection: Any) -> None:
    plain = [each for each in _transactions_of(connection) if not each.has_session()]
    if _is_usable(connection) and not _is_autocommit(connection):
        _end_after(connection, "rollback", plain)
        return
    for transaction in plain:
        transaction.end(committed=False)


def _end_after(connection: Any, method: str, plain: list[_Transaction]) -> None:
    """End transactions after the next commit or rollback, which no event of a connection follows.

    It wraps one call of the method on the pool's proxy, which lasts until the connection is closed.
    """

    def call_and_end() -> None:
        vars(proxy).pop(method, None)
        committed = False
        try:
            getattr(proxy, method)()
            committed = method == "commit"
        finally:
            for transaction in plain:
                transaction.end(committed)

    if plain:
        proxy = connection.connection
        setattr(proxy, method, call_and_end)


_CONNECTION_LISTENERS: dict[str, Callable[..., None]] = {
    "commit": _before_commit,
    "rollback": _before_rollback,
}
_STATEMENT_LISTENERS: dict[str, Callable[..., None]] = {"after_cursor_execute": _after_statement}


# The events of all sessions


def _of_session(session: Any) -> _Transaction | None:
    transaction: _Transaction | None = vars(session).get(_OF_SESSION)
    return transaction


def _adopt_open_sessions() -> None:
    """Observe the transactions that precede the listeners. No public function lists them."""
    registry = getattr(sys.modules["sqlalchemy.orm.session"], "_sessions", None)
    for ref in registry.valuerefs() if registry else ():
        session = ref()
        root = None if session is None else session.get_transaction()
        if root is not None:
            vars(session).setdefault(_OF_SESSION, _Transaction(root, session))
            for connection in {
                entry[0] for entry in getattr(root, "_connections", {}).copy().values()
            }:
                _after_begin(session, root, connection)


def _after_transaction_create(session: Any, created: Any) -> None:
    if created.parent is None:
        transaction = vars(session)[_OF_SESSION] = _Transaction(created, session)
        transaction.use()
    elif created.nested and (outer := _of_session(session)):
        outer.begin_savepoint(id(created))


def _after_begin(session: Any, begun: Any, connection: Any) -> None:
    if begun.parent is None and (transaction := _of_session(session)):
        transaction.join(connection)


def _after_attach(session: Any, instance: object) -> None:
    if transaction := _of_session(session):
        transaction.use()


def _after_flush(session: Any, context: object) -> None:
    if transaction := _of_session(session):
        transaction.after_flush()


def _before_session_commit(session: Any) -> None:
    if not session.in_nested_transaction() and (transaction := _of_session(session)):
        transaction.is_committing = True


def _after_commit(session: Any) -> None:
    """End the transaction, even if the session has joined another, as it does in many tests."""
    if not session.in_nested_transaction() and (transaction := _of_session(session)):
        try:
            transaction.end(committed=True)
        except BaseException as error:  # here, it would leave the session unusable
            transaction.interruption = error


def _after_rollback(session: Any) -> None:
    if transaction := _of_session(session):
        if savepoint := session.get_nested_transaction():
            transaction.roll_back_to(id(savepoint))
        else:
            transaction.end(committed=False)


def _after_transaction_end(session: Any, ended: Any) -> None:
    transaction = None if ended.parent else vars(session).pop(_OF_SESSION, None)
    if transaction and transaction.is_open():
        transaction.leave_session()
    elif transaction and transaction.interruption:
        raise transaction.interruption


_SESSION_LISTENERS: dict[str, Callable[..., None]] = {
    "after_transaction_create": _after_transaction_create,
    "after_begin": _after_begin,
    "after_attach": _after_attach,
    "after_flush_postexec": _after_flush,
    "before_commit": _before_session_commit,
    "after_commit": _after_commit,
    "after_rollback": _after_rollback,
    "after_transaction_end": _after_transaction_end,
}
