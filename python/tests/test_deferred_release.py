"""A lock lasts until the end of the Django transaction in which its holder wrote."""

import asyncio
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import NamedTuple
from unittest import mock

import psycopg
import pytest
import redis
import redis.asyncio
from django.db import DatabaseError, IntegrityError, connection, connections, transaction
from django.db.transaction import TransactionManagementError, atomic

import redlatch
from redlatch import lock
from redlatch._agent import _process
from redlatch._transactions import _postgresql, _rules
from redlatch.redis_py import adopt
from support import LONG, command, is_held, lose

# The tests need no applications, and django.setup cannot be undone.
pytestmark = pytest.mark.filterwarnings("ignore:Accessing the database during app initialization")


@pytest.fixture(autouse=True)
def tables(django_databases):
    for alias in connections:
        execute("CREATE TABLE shipments (id int)", alias)


def execute(statement, alias="default"):
    with connections[alias].cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchall() if cursor.description else None


def write(alias="default"):
    execute("INSERT INTO shipments VALUES (1)", alias)


def count(alias="default"):
    return execute("SELECT count(*) FROM shipments", alias)[0][0]


class Form(NamedTuple):
    """One way to take a lock."""

    block: Callable
    is_held: Callable
    error: type = redlatch.LockError


@contextmanager
def acquired(name):
    held = redlatch.acquire(name)
    try:
        yield
    finally:
        held.release()


@contextmanager
def acquired_from(client, name):
    converted = client.lock(name, timeout=LONG)
    converted.acquire()
    try:
        yield
    finally:
        converted.release()


NATIVE = {
    "lock": lock,
    "acquire": acquired,
    "mutex": redlatch.mutex,
    "lock_all": lambda name: redlatch.lock_all([name, f"{name}/2"]),
    "reader": lambda name: lock(name, shared=True),
}


@pytest.fixture
def client(redis_url):
    with redis.Redis.from_url(redis_url) as client:
        yield adopt(client, renew="with")


@pytest.fixture(params=[*NATIVE, "adopt", "adopt and acquire"])
def form(request):
    if request.param in NATIVE:
        return Form(NATIVE[request.param], is_held)
    client = request.getfixturevalue("client")
    block = client.lock if request.param == "adopt" else lambda name: acquired_from(client, name)
    return Form(block, client.exists, redis.exceptions.LockError)


def end_normally():
    pass


def end_with_an_exception():
    raise KeyError


def end_with_a_failed_commit():
    execute("CREATE TABLE parents (id int PRIMARY KEY)")
    execute("CREATE TABLE children (parent int REFERENCES parents DEFERRABLE INITIALLY DEFERRED)")
    execute("INSERT INTO children VALUES (1)")


ENDINGS = {  # and whether the transaction commits
    "commit": (end_normally, True),
    "exception": (end_with_an_exception, False),
    "set_rollback": (lambda: transaction.set_rollback(True), False),
    "failed commit": (end_with_a_failed_commit, False),
    "closed connection": (lambda: connection.close(), False),
    "failed hook": (lambda: transaction.on_commit(end_with_an_exception), True),
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_lock_of_a_writer_ends_with_the_transaction(form, name, ending, caplog):
    end, commits = ENDINGS[ending]
    with suppress(KeyError, IntegrityError), atomic():
        with form.block(name):
            write()
        assert form.is_held(name)
        end()
    assert not form.is_held(name)
    assert count() == commits
    assert caplog.messages == []
    assert vars(connections["default"]).keys().isdisjoint(["commit", "rollback", "close", "cursor"])
    assert connection.execute_wrappers == []


def test_lock_is_kept_if_the_view_catches_the_exception_of_its_block(form, name):
    with atomic():
        with suppress(KeyError), form.block(name):
            write()
            raise KeyError
        assert form.is_held(name)
    assert not form.is_held(name)


def test_hooks_run_after_the_release(form, name):
    seen = []
    with atomic():
        transaction.on_commit(lambda: seen.append(bool(form.is_held(name))))
        with form.block(name):
            write()
    assert seen == [False]


def write_and_undo():
    with suppress(KeyError), atomic():
        write()
        raise KeyError


def write_in_a_savepoint():
    with atomic():
        write()


def write_with_a_wrapper():
    with connection.execute_wrapper(lambda execute, *arguments: execute(*arguments)):
        write()


WORK = {  # and whether it keeps the lock
    "nothing": (end_normally, False),
    "a read": (count, False),
    "a read in a savepoint": (atomic(count), False),
    "a write that is undone": (write_and_undo, False),
    "a write outside the transaction": (lambda: write("other"), False),
    "a write in a savepoint": (write_in_a_savepoint, True),
    "a write after one that is undone": (lambda: (write_and_undo(), write()), True),
    "a write with a wrapper": (write_with_a_wrapper, True),
    "a write in a WITH": (lambda: execute("WITH t AS (SELECT 1) DELETE FROM shipments"), True),
    "a function in a WITH": (lambda: execute("WITH t AS (SELECT 1) SELECT random() FROM t"), True),
    "a function": (lambda: execute("SELECT random()"), True),
    "a commit hook": (lambda: transaction.on_commit(end_normally), True),
}


@pytest.mark.parametrize("work", WORK)
def test_only_a_change_keeps_the_lock(work):
    do, keeps = WORK[work]
    with atomic():
        write()  # before the lock
        with lock("orders"):
            do()
        assert is_held("orders") == keeps
    assert not is_held("orders")


def test_lock_outlasts_the_savepoint_that_encloses_it(form, name):
    with atomic():
        with atomic(), form.block(name):
            write()
        write_and_undo()
        assert form.is_held(name)
    assert not form.is_held(name)


@pytest.mark.parametrize("written", [["default"], ["other"], ["default", "other"]])
def test_lock_ends_with_the_last_transaction_that_it_wrote_in(form, name, written):
    with atomic("default"):
        with atomic("other"):
            with form.block(name):
                for alias in written:
                    write(alias)
            assert form.is_held(name)
        assert bool(form.is_held(name)) == ("default" in written)
    assert not form.is_held(name)


def test_test_case_keeps_no_lock(form, name):
    from django.test import TestCase

    blocks = TestCase._enter_atomics()
    try:
        with atomic():
            with form.block(name):
                write()
            assert not form.is_held(name)
    finally:
        TestCase._rollback_atomics(blocks)


def test_same_lock_can_be_taken_again_in_its_transaction(form, name):
    with atomic():
        for work in write, count, write:
            with form.block(name):
                work()
            assert form.is_held(name)
    assert not form.is_held(name)


def test_same_lock_can_be_taken_again_in_another_context():
    locked_write = lock("orders", wait=0)(write)
    with atomic():
        for _ in range(2):
            contextvars.copy_context().run(locked_write)
    assert count() == 2


def test_lock_that_outlasts_its_savepoint_is_kept_for_a_later_write():
    with atomic():
        with suppress(KeyError), atomic():
            transaction.on_commit(end_normally)
            held = redlatch.acquire("orders")
            raise KeyError
        with lock("stock"):
            write()
        held.release()
        assert is_held("orders")


def test_closing_the_client_before_the_commit_is_explained():
    is_explained = pytest.raises(redlatch.LockLost, match="close the client after the transaction")
    with is_explained, atomic(), redlatch.Client() as client, client.lock("orders"):
        write()
    assert count() == 0


def test_write_returns_if_a_test_has_replaced_on_commit():
    replacement = mock.Mock(side_effect=[None])  # a second call raises, instead of looping
    patch = mock.patch.object(connections["default"], "on_commit", replacement)
    with patch, atomic(), lock("orders"):
        write()
    assert count() == 1


def test_commit_succeeds_after_a_test_has_patched_the_connection():
    with atomic():
        with lock("orders"):
            write()
        with mock.patch.object(connection, "close"):  # its end deletes the attribute
            pass
    assert not is_held("orders")


def test_lock_that_is_in_use_outlasts_the_commit():
    with atomic():
        with lock("orders") as first:
            write()
        second = redlatch.acquire("orders")
    assert second.fence == first.fence
    second.check()
    second.release()
    assert not is_held("orders")


def test_nested_block_of_a_kept_lock_is_still_a_deadlock():
    with atomic():
        with lock("orders"):
            write()
        with lock("orders"), pytest.raises(redlatch.LockHeld, match="already holds"):
            redlatch.acquire("orders")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (lambda: redlatch.lock_all(["a", "b"]), lambda: redlatch.lock_all(["b", "c"])),
        (lambda: lock("a", shared=True), lambda: lock("a")),
        (lambda: lock("a", hold_at_least=LONG), lambda: lock("a")),
    ],
)
def test_kept_lock_that_cannot_be_shared_is_an_error(first, second):
    with atomic():
        with first():
            write()
        with pytest.raises(redlatch.LockHeld, match="transaction keeps lock"), second():
            pass


@pytest.fixture
def short_limit(monkeypatch):
    monkeypatch.setattr(_rules, "MAX_WAIT", 0.01)
    monkeypatch.setattr(_process, "PROBE_INTERVAL", 0.05)
    monkeypatch.setattr(_process, "MAX_PROBES", 1_000_000)


def test_requests_with_opposite_orders_get_an_error(form, name, short_limit):
    if form.block is NATIVE["reader"]:
        form = form._replace(block=lock)
    together = threading.Barrier(2)

    def request(alias, first, second):
        try:
            with atomic(alias):
                with form.block(first):
                    write(alias)
                together.wait()
                with pytest.raises(form.error, match="could deadlock"), form.block(second):
                    pass
                together.wait()
        finally:
            connections.close_all()

    a, b = f"{name}-a", f"{name}-b"
    with ThreadPoolExecutor() as pool:
        list(pool.map(request, ["default", "other"], [a, b], [b, a]))
    assert not (form.is_held(a) or form.is_held(b))


def test_transaction_keeps_a_limited_number_of_locks(form, name, monkeypatch):
    monkeypatch.setattr(_rules, "MAX_KEPT", 2)
    with pytest.raises(form.error, match="commit inside each lock"), atomic():
        for item in range(3):
            with form.block(f"{name}-{item}"):
                write()
    assert not any(form.is_held(f"{name}-{item}") for item in range(3))


def test_slot_of_a_semaphore_is_not_kept():
    with atomic():
        with lock("exports", slots=2):
            write()
        assert not is_held("exports")


def test_detached_lock_is_not_released_by_the_commit():
    with atomic():
        held = redlatch.acquire("orders")
        write()
        token = held.detach()
    with redlatch.resume("orders", token) as resumed:
        assert resumed.fence == held.fence


def test_release_in_another_thread_is_not_deferred():
    with atomic(), ThreadPoolExecutor() as pool:
        held = redlatch.acquire("orders")
        write()
        pool.submit(held.release).result()
        assert not is_held("orders")


def test_forbidden_commit_keeps_the_lock():
    with atomic():
        with lock("orders"):
            write()
        for end in transaction.commit, transaction.rollback:
            with pytest.raises(TransactionManagementError):
                end()
        assert is_held("orders")


def test_task_keeps_its_lock(client, redis_url, name, monkeypatch):
    async def main():
        async_client = adopt(redis.asyncio.Redis.from_url(redis_url), renew="with")
        with atomic():
            async with lock("orders"), async_client.lock(name):
                write()
            assert is_held("orders") and client.exists(name)
        connections.close_all()
        await async_client.connection_pool.disconnect()

    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "true")
    asyncio.run(main())
    assert not (is_held("orders") or client.exists(name))


def test_events_report_one_hold_that_ends_at_the_commit():
    events = []
    redlatch.configure(on_event=lambda event: events.append(event.kind))
    with atomic():
        for _ in range(2):
            with lock("orders"):
                write()
        assert events == ["acquired"]
    assert events == ["acquired", "released"]


@pytest.mark.parametrize(("on_lost", "commits"), [(None, False), ("warn", True), (print, True)])
def test_loss_before_the_commit_rolls_back(on_lost, commits):
    raised = False
    try:
        with atomic():
            with lock("orders", on_lost=on_lost) as held:
                write()
            lose(held)
    except redlatch.LockLost:
        raised = True
    assert (raised, count()) == (not commits, commits)
    write()  # the connection is usable, and commits again
    assert connection.get_autocommit()


def test_expired_converted_lock_raises_at_its_release(client, name):
    with atomic(), pytest.raises(redis.exceptions.LockNotOwnedError), client.lock(name):
        write()
        client.delete(name)


def ship(work=write):
    """Run the job, and report whether it ran."""
    try:
        with redlatch.once("ship", slot="42", keep=LONG) as run:
            work()
            run.result = "shipped"
    except redlatch.AlreadyDone as done:
        assert done.result == "shipped"
        return False
    return True


@pytest.mark.parametrize("ending", ENDINGS)
def test_job_is_recorded_only_by_a_commit(ending):
    end, commits = ENDINGS[ending]
    with suppress(KeyError, IntegrityError), atomic():
        assert ship()
        assert is_held("ship@42")
        end()
    assert ship() == (not commits)
    assert count() == 1


def test_job_fails_if_only_one_of_its_databases_commits():
    with suppress(KeyError), atomic("default"):
        with atomic("other"):
            ship(lambda: (write("default"), write("other")))
        raise KeyError
    assert ship()


def test_job_fails_with_its_savepoint():
    with atomic(), suppress(KeyError), atomic():
        ship()
        raise KeyError
    assert ship()


def test_job_without_a_change_is_recorded_at_once():
    with suppress(KeyError), atomic():
        ship(end_normally)
        raise KeyError
    assert not ship()


def test_job_runs_once_in_its_transaction():
    with atomic():
        assert [ship(), ship()] == [True, False]
    assert not ship()
    assert count() == 1


@pytest.mark.parametrize("second_run", [write, end_normally])
def test_job_runs_again_after_its_savepoint_is_rolled_back(second_run):
    with atomic():
        with suppress(KeyError), atomic():
            ship()
            raise KeyError
        assert ship(second_run)
    assert not ship()


def test_job_that_has_returned_does_not_exempt_the_next_from_a_pause():
    with atomic():
        with redlatch.once("jobs/a", every=LONG, pause=True):
            write()
        command("pause", "jobs/", "--for", "1h")
        with pytest.raises(redlatch.Paused), redlatch.once("jobs/b", every=LONG, pause=True):
            pass


@pytest.fixture
def postgresql(postgres_url):
    """Move the default database to PostgreSQL."""
    options = psycopg.conninfo.conninfo_to_dict(postgres_url)
    database = {"NAME": options.pop("dbname"), "OPTIONS": options}
    connections.close_all()
    del connections["default"]
    connections.settings["default"].update(database, ENGINE="django.db.backends.postgresql")


def copy_a_row(cursor):
    with cursor.copy("COPY parcels FROM STDIN") as rows:
        rows.write_row([1])


DIRECT_WRITES = {
    "function in FROM": lambda cursor: cursor.execute("SELECT * FROM ship_parcel()"),
    "callproc": lambda cursor: cursor.callproc("ship_parcel"),
    "copy": copy_a_row,
}


@pytest.mark.parametrize("way", DIRECT_WRITES)
def test_write_without_an_insert_keeps_the_lock(postgresql, way):
    with atomic():
        execute("CREATE TEMPORARY TABLE parcels (id int)")
        execute("CREATE FUNCTION ship_parcel() RETURNS void AS 'DELETE FROM parcels' LANGUAGE sql")
        with lock("orders"), connection.cursor() as cursor:
            DIRECT_WRITES[way](cursor)
        assert is_held("orders")
        transaction.set_rollback(True)


def test_job_fails_if_postgresql_turns_its_commit_into_a_rollback(postgresql):
    with atomic():
        ship(lambda: execute("CREATE TEMPORARY TABLE parcels (id int)"))
        with pytest.raises(DatabaseError):
            execute("SELECT 1 / 0")
    assert ship(end_normally)


def test_wait_for_a_lock_whose_holder_needs_the_callers_row_is_an_error(
    form, name, postgresql, short_limit
):
    if form.block is NATIVE["reader"]:
        form = form._replace(block=lock)
    table = f'"{name}"'
    execute(f"CREATE TABLE {table} AS SELECT 0 AS visits")
    together = threading.Barrier(2)

    def row_first():
        with pytest.raises(form.error, match="has locked a row"), atomic():
            execute(f"UPDATE {table} SET visits = visits + 10")
            together.wait()
            with form.block(name):
                pass
        connections.close_all()

    with ThreadPoolExecutor(1) as pool, atomic():
        with form.block(name):
            execute("CREATE TEMPORARY TABLE parcels (id int)")
        other = pool.submit(row_first)
        together.wait()
        execute(f"UPDATE {table} SET visits = visits + 1")
        other.result()
    assert execute(f"SELECT visits FROM {table}") == [(1,)]


def test_transaction_that_blocks_nobody_waits_without_a_limit(postgresql, short_limit, monkeypatch):
    checks = []
    blocks_another = _postgresql.blocks_another

    def release_after_two_checks(connection):
        checks.append(blocks_another(connection))
        if len(checks) == 2:
            release()
        return checks[-1]

    monkeypatch.setattr(_postgresql, "blocks_another", release_after_two_checks)
    with ThreadPoolExecutor(1) as pool:
        release = pool.submit(redlatch.acquire, "orders").result().release
    with atomic(), lock("orders"):
        assert checks[:2] == [False, False]


def test_double_click_ships_once_on_postgresql(form, name, postgresql):
    """The second request begins while the first one renders its response."""
    from django.core.handlers.base import BaseHandler

    if form.block is NATIVE["reader"]:
        form = form._replace(block=lock)
    table = f'"{name}"'
    execute(f"CREATE TABLE {table} (id int)")
    second_has_begun = threading.Event()

    @BaseHandler().make_view_atomic
    def view(begin=end_normally, render=end_normally):
        begin()
        with form.block(name):
            if not execute(f"SELECT id FROM {table}"):
                execute(f"INSERT INTO {table} VALUES (1)")
        render()

    def click_again():
        requests.append(pool.submit(view, begin=second_has_begun.set))
        second_has_begun.wait()
        assert form.is_held(name)

    requests = []
    with ThreadPoolExecutor(1) as pool:
        view(render=click_again)
        requests[0].result()
        pool.submit(connections.close_all)
    assert execute(f"SELECT id FROM {table}") == [(1,)]


def test_lock_works_if_a_test_has_replaced_the_connections():
    with mock.patch("django.db.connections", {}), lock("orders"):
        assert is_held("orders")
