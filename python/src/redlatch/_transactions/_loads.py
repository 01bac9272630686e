"""Keeps a load from publishing rows that its transaction may still roll back."""

import sys
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from .._agent._blocking import BlockingConnection, run
from .._agent._connection import Transport
from .._caller import identify
from . import _django, _rules, _sqlalchemy
from ._interface import Transaction

Action = Callable[[], Coroutine[Any, Any, None]]


def observe_writes() -> None:
    """Begin to record which transactions write. A load's transaction can begin before its call."""
    _sqlalchemy.listen()
    _django.observe_writes()


def has_writes() -> bool:
    """Report whether one of the caller's transactions may have changed rows."""
    observe_writes()
    transactions = [*_django.visible_to_loads(), *_sqlalchemy.transactions()]
    return any(each.may_have_written() for each in transactions)


@contextmanager
def record_uncommitted() -> Iterator[list[Transaction]]:
    """Yield a list that, in the end, has the transactions that could undo what a load has read."""
    observe_writes()
    uncommitted: list[Transaction] = []
    with _django.record_queries() as django, _sqlalchemy.record_queries() as sqlalchemy:
        yield uncommitted
    uncommitted += (each for each in django | sqlalchemy if each.may_have_written())
    for transaction in uncommitted:
        _rules.await_commit(transaction)  # the next load may need the rows that this one wrote


class _Hook:
    """Runs an action after a number of commits."""

    def __init__(self, commits: int, action: Action, transport: Transport) -> None:
        self._remaining = commits
        self._loop = None if transport is BlockingConnection else identify()[0]
        self.action: Action | None = action

    def after_commit(self, transaction: Transaction) -> None:
        self._remaining -= 1
        if self._remaining or self.action is None:
            return
        if self._loop is None:
            run(self.action())
        elif runner := transaction.async_runner():
            runner(self.action())
        elif not self._loop.is_closed():  # a task has used a synchronous session
            sys.modules["asyncio"].run_coroutine_threadsafe(self.action(), self._loop)


_hooks: WeakValueDictionary[object, _Hook] = WeakValueDictionary()  # by transactions and entry


def after_commits(
    transactions: list[Transaction], transport: Transport, entry: object, action: Action
) -> None:
    """Run an action after the last of the transactions has committed, unless one rolls back.

    It cancels their earlier action for the entry. Otherwise, a loop in one transaction would retain
    a value for each call.
    """
    key = frozenset(map(id, transactions)), entry
    if earlier := _hooks.get(key):
        earlier.action = None
    hook = _hooks[key] = _Hook(len(transactions), action, transport)
    for transaction in transactions:
        transaction.after_commit(partial(hook.after_commit, transaction))


def after_django_commits(hook: Callable[[], object]) -> None:
    """Call a hook after each Django transaction that the caller has begun."""
    _django.on_commit(hook)
