"""Native locks and forget inside Django's transactions."""

import asyncio
import subprocess
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest import mock

import pytest
from django.conf import settings
from django.db import connection, connections, transaction
from django.db.transaction import atomic
from django.utils.functional import empty

import redlatch
from redlatch import acquire, lock
from redlatch._cache import _fill
from support import LONG, DictCache, until

# The tests need no applications, and django.setup cannot be undone.
pytestmark = pytest.mark.filterwarnings("ignore:Accessing the database during app initialization")


@pytest.fixture(autouse=True)
def databases(monkeypatch, tmp_path):
    """Configure Django with two databases, and undo that afterwards."""
    sqlite = {"ENGINE": "django.db.backends.sqlite3"}
    default = {**sqlite, "NAME": tmp_path / "default", "ATOMIC_REQUESTS": True}
    other = {**sqlite, "NAME": tmp_path / "other"}
    previous, settings._wrapped = settings._wrapped, empty
    settings.configure(DATABASES={"default": default, "other": other})
    monkeypatch.setattr(connections, "__dict__", vars(type(connections)()))
    yield
    connections.close_all()
    settings._wrapped = previous


def run_as_view(view):
    from django.core.handlers.base import BaseHandler

    BaseHandler().make_view_atomic(view)()


def run_in_test_case(function):
    from django.test import TestCase

    blocks = TestCase._enter_atomics()
    function()
    TestCase._rollback_atomics(blocks)


def transaction_inside_lock():
    with lock("orders"), atomic():
        pass


def lock_inside_transaction():
    with atomic(), lock("orders"):
        pass


def in_task():
    async def main():
        with atomic():
            async with lock("orders"):
                pass
        connections.close_all()

    with mock.patch.dict("os.environ", DJANGO_ALLOW_ASYNC_UNSAFE="true"):
        asyncio.run(main())


def with_other_storage():
    """Keep the connections in an object without the attributes of asgiref's Local."""
    with mock.patch.object(connections, "_connections", mock.Mock(spec=[])):
        lock_inside_transaction()
        connections.close_all()


def nothing():
    pass


MISTAKES = {
    "with": lock_inside_transaction,
    "ATOMIC_REQUESTS": lambda: run_as_view(transaction_inside_lock),
    "decorators": lambda: atomic(lock("orders")(nothing))(),
    "acquire": atomic(lambda: acquire("orders").release()),
    "lock_all": lambda: atomic(redlatch.lock_all(["orders", "stock"])(nothing))(),
    "once": lambda: atomic(redlatch.once("orders", slot="1")(nothing))(),
    "second database": lambda: atomic("other")(lock("orders")(nothing))(),
    "inside TestCase": lambda: run_in_test_case(lock_inside_transaction),
    "task": in_task,
    "other storage": with_other_storage,
}


@pytest.mark.parametrize("use", MISTAKES)
def test_release_before_the_commit_warns_once(use, caplog):
    MISTAKES[use]()
    [warning] = caplog.messages
    assert "'orders' was released inside a Django transaction" in warning
    assert "non_atomic_requests" in warning
    lock_inside_transaction()
    assert caplog.messages == [warning]


def reentered():
    with lock("orders"), atomic(), lock("orders", reentrant=True):
        pass


def rolled_back():
    with suppress(KeyError), atomic(), lock("orders"):
        raise KeyError


def guarded():
    connection.cursor().execute(redlatch.FENCE_SCHEMA)
    with atomic(), lock("orders") as held:
        held.guard_transaction(connection.cursor())


def in_other_thread():
    with atomic(), ThreadPoolExecutor() as pool:
        pool.submit(lock("orders")(nothing)).result()


def with_replaced_connections():
    with mock.patch("django.db.connections", {}), lock("orders"):
        pass


CORRECT_USES = {
    "with": transaction_inside_lock,
    "on_commit": atomic(lambda: transaction.on_commit(acquire("orders").release)),
    "TestCase": lambda: run_in_test_case(transaction_inside_lock),
    "reentered": reentered,
    "rolled back": rolled_back,
    "guarded": guarded,
    "reader": atomic(lambda: acquire("orders", shared=True).release()),
    "semaphore": atomic(lambda: acquire("orders", slots=3).release()),
    "detached": atomic(lambda: acquire("orders").detach()),
    "load": atomic(lambda: redlatch.fill("orders", str, keep=LONG)),
    "load with a cache": atomic(lambda: redlatch.fill("orders", str, keep=LONG, cache=DictCache())),
    "other thread": in_other_thread,
    "replaced connections": with_replaced_connections,
}


@pytest.mark.parametrize("use", CORRECT_USES)
def test_correct_use_does_not_warn(use, caplog):
    CORRECT_USES[use]()
    assert caplog.messages == []


def test_lock_outside_a_transaction_avoids_the_slow_lookup_of_connections():
    async def main():
        assert not connection.in_atomic_block  # the task now has its own connection
        async with lock("orders"):
            pass

    connection.ensure_connection()
    with mock.patch.object(connections, "all") as lookup:
        asyncio.run(main())
        transaction_inside_lock()
    lookup.assert_not_called()


def test_program_without_django_does_not_import_the_check():
    source = "import sys, redlatch; redlatch.acquire('x').release(); print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", source], text=True).split()
    assert "redlatch._transactions" not in modules


@pytest.mark.parametrize("alias", ["default", "other"])
@pytest.mark.parametrize("mode", ["cache", "stale", "store"])
def test_forget_applies_at_once_and_after_the_commit(mode, alias):
    cache = None if mode == "store" else DictCache()

    def execute(statement):
        return connections[alias].cursor().execute(statement)

    @redlatch.cached("price", keep=LONG, stale=LONG if mode == "stale" else None, cache=cache)
    def price():
        return execute("SELECT price FROM product").fetchall()[0][0]

    execute("CREATE TABLE product AS SELECT '10' AS price")
    assert price() == "10"
    with atomic(alias):
        execute("UPDATE product SET price = '20'")
        price.forget()
        assert price() == "20"

    with atomic(alias), ThreadPoolExecutor(1) as other_request:
        with atomic(alias):
            execute("UPDATE product SET price = '30'")
            redlatch.forget("price", cache=cache)
        assert other_request.submit(price).result() == "20"
        other_request.submit(connections.close_all)
    assert price() == "30"


def test_forget_after_the_commit_does_not_rely_on_private_storage():
    """A later asgiref could keep its attribute _storage, but leave it empty."""
    cache, local = DictCache(), types.SimpleNamespace(_storage=threading.local())
    with mock.patch.object(connections, "_connections", local):
        with atomic():
            redlatch.forget("price", cache=cache)
            redlatch.fill("price", lambda: "old", keep=LONG, cache=cache)
        connections.close_all()
    assert redlatch.fill("price", lambda: "new", keep=LONG, cache=cache) == "new"


def test_failure_of_forget_after_the_commit_is_logged_and_later_hooks_run(caplog):
    cache, later_hook = DictCache(), mock.Mock()
    with atomic():
        redlatch.forget("price", cache=cache)
        transaction.on_commit(later_hook)
        cache.set = mock.Mock(side_effect=ConnectionError)
    later_hook.assert_called_once()
    [warning] = caplog.messages
    assert "forgetting 'price' after the commit failed" in warning


def test_forget_after_the_commit_continues_behind_a_load_that_needs_its_lock(monkeypatch, caplog):
    loading, forgotten = threading.Event(), threading.Event()
    forget = _fill.forget

    async def forget_and_report(*args):
        await forget(*args)
        forgotten.set()

    monkeypatch.setattr(_fill, "forget", forget_and_report)
    monkeypatch.setattr(_fill, "_COMMIT_WAIT_MS", 0)

    @redlatch.cached("balance", keep=LONG)
    def balance():
        loading.set()
        with lock("account", shared=True):
            return "100"

    with ThreadPoolExecutor() as pool, lock("account"), atomic():
        balance.forget()
        forgotten.clear()
        reader = pool.submit(balance)
        loading.wait()
    assert reader.result() == "100"
    forgotten.wait()
    until(lambda: redlatch.who("balance").state == "free")
    [warning] = caplog.messages
    assert "forgetting 'balance' after the commit continues in the background" in warning


def test_forget_after_the_commit_obeys_its_own_wait(caplog):
    def load():
        loading.set()
        committed.wait()
        return "old"

    loading, committed = threading.Event(), threading.Event()
    with ThreadPoolExecutor() as pool:
        with atomic():
            redlatch.forget("balance", wait=0)
            pool.submit(redlatch.fill, "balance", load, keep=LONG)
            loading.wait()
        committed.set()
    [warning] = caplog.messages
    assert "forgetting 'balance' after the commit failed" in warning


def test_forget_that_fails_is_still_repeated_after_the_commit():
    cache = DictCache()
    redlatch.fill("price", lambda: "old", keep=LONG, cache=cache)
    outage = mock.patch.object(cache, "set", side_effect=ConnectionError)
    with atomic(), outage, pytest.raises(ConnectionError):
        redlatch.forget("price", cache=cache)
    assert redlatch.fill("price", lambda: "new", keep=LONG, cache=cache) == "new"


def test_error_of_keep_for_is_raised_if_it_aborted_the_transaction():
    def keep_for(value):
        with atomic(savepoint=False):
            raise LookupError

    with pytest.raises(LookupError), atomic():
        redlatch.fill("price", lambda: "new", keep=LONG, keep_for=keep_for)
