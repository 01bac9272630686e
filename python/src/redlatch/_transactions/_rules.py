"""The rules for a lock that a transaction keeps.

- If a holder has changed a transaction that outlasts its block, the release waits for its end.
- A kept lock that is lost prevents the commit.
- A job whose changes are rolled back has failed.
- A wait that a kept lock could make endless ends with an error.
"""

import os
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterable
from contextlib import ExitStack
from functools import partial
from typing import Any

from .. import _log
from .._agent._blocking import BlockingConnection, run
from .._agent._connection import Transport
from .._protocol import Message
from .._system import _platform, _threads
from ._interface import Change, Runner, Transaction, Watch

MAX_WAIT = 10.0  # seconds; see limit_wait
MAX_KEPT = 10_000  # by one transaction; lock_all has the same limit

_SLOW_RELEASE = 2.0  # seconds; see _release_all
ROLLED_BACK: Message = {"failed": True, "reason": "its transaction was rolled back"}

# A transaction can end on another thread than its holder's. Nothing waits while it holds the mutex.
_mutex = threading.RLock()
_by_transaction: dict[Transaction, dict[Deferral, None]] = {}
_by_key: dict[object, dict[Deferral, None]] = {}


class Deferral(ABC):
    """The release of a lock that transactions may keep. A subclass provides the lock.

    The program can take a kept lock again. Each use lasts from begin_use to end_use.
    """

    blocking: Transport = BlockingConnection

    def __init__(self, name: object, keys: Iterable[object]) -> None:
        self.name = name
        self._keys = keys  # by which find and limit_wait recognize the lock
        self._in_use = True
        self._watches: list[Watch] = []
        self._outcome: Message = {}  # the fields with which the latest use would release
        self._latest: list[Change] = []  # of the latest use
        self._was_undone = False  # a transaction has ended without one of those changes
        self._awaited: dict[Transaction, list[Change]] = {}

    def take(self) -> bool:
        """Reserve a kept lock for another use, and report whether it was still kept."""
        with _mutex:
            if self._in_use or not self._awaited:
                return False
            self._in_use = True
            return True

    def begin_use(self, watches: list[Watch], transport: Transport) -> None:
        """Start a use of a lock that is new or has been taken."""
        self._watches = watches
        self._transport = transport
        self._thread = threading.get_ident()

    def end_use(self, outcome: Message) -> bool:
        """Report whether the lock is kept. If it is not, the caller must release it."""
        self._outcome = outcome
        is_handed_over = threading.get_ident() != self._thread  # the writer may be waiting for it
        watches = [] if is_handed_over else self._watches
        changes = [change for watch in watches for change in watch.finish()]
        with _mutex:
            self._latest = [change for change in changes if change.transaction.is_open()]
            self._was_undone = False
            for change in self._latest:
                self._await(change)
            return self.cancel_use()

    def cancel_use(self) -> bool:
        """Like end_use, but ignore the changes of this use. It is safe in a finalizer."""
        with _mutex:
            was_in_use, self._in_use = self._in_use, False
            self._watches = []
            if was_in_use and self._awaited:
                self.on_kept()
            return bool(self._awaited)

    def outcome(self) -> Message:
        """Return the fields of the release. A use has failed if its changes have been undone."""
        unsettled = (change for change in self._latest if change.transaction in self._awaited)
        is_undone = self._was_undone or not all(change.exists() for change in unsettled)
        return ROLLED_BACK if is_undone and not self._outcome.get("failed") else self._outcome

    def _await(self, change: Change) -> None:
        transaction = change.transaction
        transaction.report_end()
        self._awaited.setdefault(transaction, []).append(change)
        _by_transaction.setdefault(transaction, {})[self] = None
        for key in self._keys:
            _by_key.setdefault(key, {})[self] = None

    def _settle(self, transaction: Transaction, committed: bool) -> bool:
        """Record the end of a transaction, and report whether the release is now due."""
        for change in self._latest:
            if change.transaction is transaction and not (committed and change.exists()):
                self._was_undone = True
        del self._awaited[transaction]
        if self._awaited:
            return False
        for key in self._keys:
            _by_key.get(key, {}).pop(self, None)
            if not _by_key.get(key):
                _by_key.pop(key, None)
        return not self._in_use

    def _run(
        self, operation: Callable[[Transport], Coroutine[Any, Any, None]], runner: Runner | None
    ) -> None:
        """Run confirm or release. The lock of a task does not block its event loop."""
        if runner is None or issubclass(self._transport, BlockingConnection):
            run(operation(self.blocking))
        else:
            runner(operation(self._transport))

    def _finish(self, runner: Runner | None) -> None:
        """Release the lock. An exception would hide the commit, and drop the program's hooks."""
        try:
            self._run(self.release, runner)
        except Exception as error:
            _log.warning("releasing lock %r after its transaction failed: %s", self.name, error)

    @abstractmethod
    def on_kept(self) -> None:
        """Give up what only a use needs. It must not wait."""

    @abstractmethod
    async def confirm(self, transport: Transport) -> None:
        """Raise an exception if the lock is lost, and its changes must therefore be undone.

        It must not depend on the store. FastAPI commits after it has sent the response, so an
        outage would undo work that the client has seen confirmed.
        """

    @abstractmethod
    async def release(self, transport: Transport) -> None:
        """Release the lock."""


def keeps_any() -> bool:
    """Report whether any transaction of this process keeps a lock."""
    return bool(_by_key)


def await_commit(transaction: Transaction) -> None:
    """Record that other callers may wait for a transaction, although it keeps no lock."""
    with _mutex:
        if transaction.is_open():
            transaction.report_end()
            _by_transaction.setdefault(transaction, {})


def awaits_any_commit() -> bool:
    """Report whether other callers may be waiting for a transaction of this process."""
    return bool(_by_transaction)


def confirm(transaction: Transaction) -> None:
    """Raise an exception if the transaction must not commit."""
    runner = transaction.async_runner()
    for deferral in _by_transaction.get(transaction, {}).copy():
        if any(change.exists() for change in deferral._awaited[transaction]):
            deferral._run(deferral.confirm, runner)


def end(transaction: Transaction, committed: bool) -> None:
    """Release the locks that only this transaction has kept."""
    with _mutex:
        deferrals = _by_transaction.pop(transaction, {})
        due = [deferral for deferral in deferrals if deferral._settle(transaction, committed)]
    if due:
        _release_all(due, transaction.async_runner())


def abandon(transaction: Transaction) -> None:
    """End a transaction that has been garbage collected. A finalizer must not wait."""
    _in_background(partial(end, transaction, committed=False))


def _release_all(due: list[Deferral], runner: Runner | None) -> None:
    """Release locks. During an outage, the caller waits for only one of them."""

    def release_next() -> None:
        if not due:
            return
        started = _platform.now()
        due.pop()._finish(runner)
        is_slow = _platform.now() - started >= _SLOW_RELEASE
        if due and is_slow and _in_background(partial(_release_all, due.copy(), None)):
            due.clear()

    with ExitStack() as releases:  # all of them run, even after Ctrl-C
        for _ in due:
            releases.callback(release_next)


def _in_background(function: Callable[[], object]) -> bool:
    def main() -> None:
        _threads.unblock_signals()  # for logging handlers and on_event
        function()

    return _threads.start(main)


def find(transactions: list[Transaction], keys: Iterable[object]) -> list[Deferral]:
    """Return the locks with one of the keys that the transactions keep, newest first."""
    return [
        deferral
        for deferral in reversed(_kept(keys))
        if any(transaction in deferral._awaited for transaction in transactions)
    ]


def is_kept(keys: Iterable[object]) -> bool:
    """Report whether any transaction of this process keeps a lock with one of the keys."""
    return bool(_kept(keys))


def _kept(keys: Iterable[object]) -> list[Deferral]:
    """Return the locks with one of the keys that any transaction of this process keeps."""
    with _mutex:
        return [each for key in keys for each in _by_key.get(key, ()) if not each._in_use]


def check_room(transactions: list[Transaction], name: object, error: type[Exception]) -> None:
    """Raise the error if the transactions could not keep another lock."""
    if any(len(_by_transaction.get(each, ())) >= MAX_KEPT for each in transactions):
        raise error(
            f"cannot lock {name!r}, because this transaction keeps {MAX_KEPT} locks until its "
            "commit: commit inside each lock, or after each batch"
        )


def limit_wait(
    transactions: list[Transaction],
    name: object,
    keys: Iterable[object],
    error: Callable[[str], Exception],
) -> Callable[[], None]:
    """Return a periodic check that ends a wait if the lock's holder may need the caller.

    The holder may need one of the caller's locks or rows. Its commit may also need the caller's
    thread, if both are in one process.
    """
    deadline = _platform.now() + MAX_WAIT

    def check() -> None:
        if any(each.idle_time() >= MAX_WAIT for each in _keepers(keys)):
            problem = "an idle transaction of this process keeps that lock"
        elif _platform.now() < deadline:
            return
        elif kept := _latest_kept(transactions):
            problem = f"this transaction keeps lock {kept.name!r} until its commit"
        elif any(each.blocks_another() for each in transactions):
            problem = "this transaction has locked a row that another one needs"
        else:
            return
        raise error(
            f"the wait for {name!r} has ended, because {problem}, so waiting could deadlock: "
            "commit inside the lock, take locks in one order, or limit the wait yourself"
        )

    return check


def _keepers(keys: Iterable[object]) -> list[Transaction]:
    return [transaction for deferral in _kept(keys) for transaction in deferral._awaited.copy()]


def _latest_kept(transactions: list[Transaction]) -> Deferral | None:
    with _mutex:
        deferrals = (reversed(_by_transaction.get(each, {})) for each in transactions)
        return next((deferral for each in deferrals for deferral in each), None)


def _after_fork() -> None:
    """Keep a child from waiting for, or taking, the locks of its parent."""
    global _mutex
    _mutex = threading.RLock()
    _by_key.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
