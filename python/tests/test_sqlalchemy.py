"""The cases of kept locks that concern only SQLAlchemy. test_kept_locks.py has the common ones."""

import asyncio
import contextvars
import gc
import subprocess
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

import anyio.from_thread
import anyio.to_thread
import pytest
import redis.asyncio
from sqlalchemy import ForeignKey, NullPool, create_engine, exc, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

import adapters
import redlatch
from adapters import COUNT, Shipment, insert, new_id
from redlatch import _protocol, lock
from redlatch._agent import _process
from redlatch._agent._blocking import BlockingConnection
from redlatch._holds import _fence
from redlatch._transactions import _fastapi, _rules, _sqlalchemy
from redlatch.redis_py import adopt
from support import LONG, DictCache, assert_released, is_held, lose

ASYNC_DRIVERS = {
    "sqlite+aiosqlite": "sqlite",
    "postgresql+asyncpg": "postgresql",
    "postgresql+psycopg": "postgresql",
    "mysql+aiomysql": "mysql",
}
on_postgresql = pytest.mark.parametrize("engine", ["postgresql"], indirect=True)


@pytest.fixture
def engine(request):
    vendor = getattr(request, "param", "sqlite")
    with adapters.open_engine(adapters.database_url(request, vendor)) as engine:
        yield engine


@pytest.fixture
def short_limit(monkeypatch):
    monkeypatch.setattr(_rules, "MAX_WAIT", 0.01)
    monkeypatch.setattr(_process, "PROBE_INTERVAL", 0.05)
    monkeypatch.setattr(_process, "MAX_PROBES", 1_000_000)


def committed(engine):
    return adapters.Adapter(engine).committed()


def add(session):
    session.add(shipment := Shipment(id=new_id()))
    return shipment


def job():
    return redlatch.once("ship", slot="42", keep=LONG)


def is_done():
    try:
        with job():
            return False
    except redlatch.AlreadyDone:
        return True


CHANGES = {
    "attribute": lambda session, shipment: setattr(shipment, "note", "sent"),
    "deletion": Session.delete,
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("is_loaded_first", [True, False])
def test_unflushed_change_keeps_the_lock(engine, change, is_loaded_first):
    _sqlalchemy.listen()
    with Session(engine) as session:
        add(session)
        session.commit()
        shipment = session.query(Shipment).one() if is_loaded_first else None
        with lock("orders"):
            CHANGES[change](session, shipment or session.query(Shipment).one())
        assert is_held("orders")
        session.commit()
        assert not is_held("orders")


@pytest.mark.parametrize("end", [Session.rollback, Session.close, Session.invalidate])
@pytest.mark.parametrize("flushes", [True, False])
def test_session_that_does_not_commit_fails_its_job(engine, end, flushes):
    with Session(engine) as session:
        with job():
            add(session)
        if flushes:
            session.flush()
        end(session)
        assert not is_done()


def test_failed_flush_fails_the_job(engine):
    with Session(engine) as session:
        with job():
            session.execute(text("INSERT INTO kept_shipments (id) VALUES ('1')"))
            session.add(Shipment(id="1"))
        with pytest.raises(exc.IntegrityError):
            session.commit()
        assert not is_done()


@on_postgresql
@pytest.mark.parametrize("open_database", [Session, lambda engine: engine.connect()])
def test_failed_commit_keeps_its_type_and_fails_the_job(engine, open_database):
    table = "CREATE TEMPORARY TABLE parcels (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)"
    with open_database(engine) as database:
        with job():
            database.execute(text(table))
            database.execute(text("INSERT INTO parcels VALUES (1), (1)"))
        with pytest.raises(exc.IntegrityError):
            database.commit()
    assert not is_done()


@pytest.mark.parametrize("end", ["close", "rollback"])
def test_invalidated_connection_releases(engine, end):
    with engine.connect() as connection:
        with lock("orders"):
            connection.execute(text(insert()))
        connection.invalidate()
        getattr(connection, end)()
        assert not is_held("orders")


@pytest.mark.parametrize("open_database", [Session, lambda engine: engine.connect()])
def test_garbage_collection_releases(engine, open_database):
    with lock("orders", ttl=LONG):
        database = open_database(engine)
        database.execute(text(insert()))
    assert is_held("orders")
    del database
    gc.collect()
    assert_released("orders")


@pytest.mark.parametrize("open_database", [Session, lambda engine: engine.connect()])
def test_value_that_awaits_its_commit_does_not_keep_the_session_alive(engine, open_database):
    database = open_database(engine)
    reference = weakref.ref(database)
    load = partial(lambda each: each.execute(text(insert())).rowcount, database)
    redlatch.fill("orders", load, keep=LONG, cache=DictCache())
    del database, load
    gc.collect()
    assert reference() is None


def test_session_stays_usable_after_a_loss(engine):
    with Session(engine) as session:
        with lock("orders") as held:
            add(session)
        lose(held)
        with pytest.raises(redlatch.LockLost):
            session.commit()
        session.rollback()
        add(session)
        session.commit()
    assert committed(engine) == 1


def test_lock_ends_with_the_last_of_two_sessions(engine, tmp_path):
    url = engine.url.set(database=f"{tmp_path}/other")
    with adapters.open_engine(url) as other, Session(engine) as first, Session(other) as second:
        with lock("orders"):
            add(first)
            add(second)
        first.commit()
        assert is_held("orders")
        second.commit()
        assert not is_held("orders")


def test_loss_rolls_back_both_engines_of_a_session(engine, tmp_path):
    url = engine.url.set(database=f"{tmp_path}/other")
    with adapters.open_engine(url) as other, Session(engine) as session:
        with lock("orders") as held:
            for bind in engine, other:
                session.execute(text(insert()), bind_arguments={"bind": bind})
        lose(held)
        with pytest.raises(redlatch.LockLost):
            session.commit()
        with pytest.raises(exc.InvalidRequestError):
            session.commit()
        assert committed(engine) == committed(other) == 0


@pytest.mark.parametrize(
    "engine",
    ["sqlite", "postgresql", pytest.param("mysql", marks=pytest.mark.proof)],
    indirect=True,
)
def test_autocommit_keeps_the_lock_only_until_the_flush(engine):
    autocommit = create_engine(engine.url, isolation_level="AUTOCOMMIT")
    with Session(autocommit) as session, autocommit.connect() as connection:
        with lock("orders"):
            connection.execute(text(insert()))
            add(session)
            session.flush()
        assert not is_held("orders")
        with job():
            add(session)
        session.flush()
    autocommit.dispose()
    assert is_done()
    assert committed(engine) == 3


def test_guard_keeps_the_lock(engine):
    with Session(engine) as session:
        session.connection().connection.executescript(redlatch.FENCE_SCHEMA)
        session.commit()
        with lock("orders") as held:
            held.guard_transaction(session)
        assert is_held("orders")
    assert not is_held("orders")


@pytest.mark.parametrize("mode", ["create_savepoint", "conditional_savepoint"])
def test_commit_of_a_session_counts_in_a_transaction_that_a_test_rolls_back(engine, mode):
    with engine.connect() as connection, connection.begin() as outer:
        with Session(connection, join_transaction_mode=mode) as session:
            with job():
                add(session)
                session.flush()
            session.commit()
            assert is_done()
        outer.rollback()


def test_session_that_leaves_its_writes_to_a_connection_keeps_the_lock(engine):
    with engine.begin() as connection:
        with Session(connection) as session, job():
            add(session)
            session.flush()
        assert is_held("ship@42")
    assert is_done()


def in_request(function, *args):
    """Call a function in a new context, as FastAPI's threads do."""
    return contextvars.Context().run(function, *args)


def test_commit_on_another_thread_releases(engine):
    with Session(engine) as session, ThreadPoolExecutor(1) as pool:
        pool.submit(in_request, lock("orders")(add), session).result()
        assert is_held("orders")
        session.commit()
        assert not is_held("orders")


def test_write_of_another_request_keeps_nothing(engine):
    with Session(engine) as session:
        with lock("orders"):
            in_request(session.execute, text(insert()))
        assert not is_held("orders")


def test_next_request_of_a_thread_does_not_share_a_kept_lock(engine, short_limit):
    with Session(engine) as first, Session(engine) as second:
        in_request(lock("orders")(add), first)
        for wait, reason in (0, "keeps the lock"), (None, "an idle transaction"):
            with pytest.raises(redlatch.LockHeld, match=f"{reason}.*commit inside the lock"):
                in_request(lock("orders", wait=wait)(add), second)


def test_decorated_function_shares_the_kept_lock_of_the_session_that_it_receives(engine):
    with Session(engine) as session:
        for _ in range(2):
            in_request(lock("orders", wait=0)(add), session)
        session.commit()
    assert committed(engine) == 2


@pytest.mark.parametrize("argument", ["session", "object"])
def test_decorated_function_is_seen_to_change_an_object_of_a_dependency(engine, argument):
    @lock("orders")
    def view(_):
        shipment.note = "sent"

    with Session(engine) as session:
        add(session)
        session.commit()
        shipment = in_request(session.query(Shipment).one)
        in_request(view, session if argument == "session" else shipment)
        assert is_held("orders")


def test_task_does_not_share_the_kept_lock_of_its_parent(engine):
    async def child():
        async with lock("orders", wait=0):
            pass

    async def main():
        with Session(engine) as session:
            async with lock("orders"):
                await asyncio.to_thread(add, session)
            with pytest.raises(redlatch.LockHeld):
                await asyncio.create_task(child())
            await child()
        assert not is_held("orders")

    asyncio.run(main())


def test_waiters_leave_fastapi_a_thread_for_the_commit(engine, monkeypatch):
    monkeypatch.setattr(_rules, "MAX_WAIT", LONG)

    async def request():
        with Session(engine) as session:
            await anyio.to_thread.run_sync(lock("orders")(add), session)
            await anyio.to_thread.run_sync(session.commit)

    async def main():
        await asyncio.gather(*(request() for _ in range(60)))
        assert await count_threads() == 40

    asyncio.run(main())
    assert committed(engine) == 60


@pytest.mark.parametrize("form", ["lock", "converted lock", "cached load"])
def test_earlier_waiters_for_other_locks_leave_fastapi_a_thread(
    engine, redis_url, monkeypatch, form
):
    monkeypatch.setattr(_fastapi, "_INTERVAL", 0.01)
    name = f"stock-{new_id()}"
    client = adopt(redis.Redis.from_url(redis_url), renew=True, gaps=False)
    new_lock = client.lock if form == "converted lock" else lock
    started = threading.Semaphore(0)

    def take():
        with new_lock(name):
            return "value"

    def wait():
        started.release()
        return redlatch.fill("prices", take, keep=LONG) if form == "cached load" else take()

    async def main():
        with new_lock(name), Session(engine) as session:
            calls = (anyio.to_thread.run_sync(in_request, wait) for _ in range(60))
            waits = asyncio.gather(*calls)
            for _ in range(40):
                await asyncio.to_thread(started.acquire)
            await asyncio.to_thread(in_request, lock("orders")(add), session)
            await anyio.to_thread.run_sync(in_request, session.commit)
        await waits
        return await count_threads()

    with client:
        assert asyncio.run(main()) == 40
    assert committed(engine) == 1


@pytest.mark.parametrize("end", [Session.commit, Session.rollback])
def test_waiters_for_a_load_leave_fastapi_a_thread_for_an_earlier_load(engine, monkeypatch, end):
    """The second load waits for the first one's commit, as it would for a row."""
    monkeypatch.setattr(_fastapi, "_INTERVAL", 0.01)
    monkeypatch.setattr(_rules, "_by_transaction", {})  # without those of earlier tests
    has_ended = threading.Event()

    def fill(load):
        return anyio.to_thread.run_sync(in_request, lambda: redlatch.fill("k", load, keep=LONG))

    async def main():
        with Session(engine) as session:
            await fill(lambda: str(session.execute(text(insert())).rowcount))
            waits = asyncio.gather(*(fill(lambda: str(has_ended.wait())) for _ in range(60)))
            try:
                await asyncio.sleep(0)  # all of them ask for a thread
                await anyio.to_thread.run_sync(in_request, end, session)
            finally:
                has_ended.set()
        await waits
        return await count_threads()

    assert asyncio.run(main()) == 40
    assert not _rules.awaits_any_commit()


async def count_threads():
    """Return the size of FastAPI's pool, after the changes that its threads have requested."""
    for _ in range(2):  # a change needs a callback, and then a task
        await asyncio.sleep(0)
    return anyio.to_thread.current_default_thread_limiter().total_tokens


def test_thread_of_fastapi_can_lock_while_the_event_loop_is_blocked():
    """A synchronous lock in an async view blocks the loop until such a thread releases."""
    is_blocked, has_locked = threading.Event(), threading.Event()

    def view(loop):
        loop.call_soon_threadsafe(block)
        is_blocked.wait()
        with lock("stock"):
            has_locked.set()

    def block():
        is_blocked.set()
        has_locked.wait()

    async def main():
        await anyio.to_thread.run_sync(view, asyncio.get_running_loop())

    asyncio.run(main())
    assert has_locked.is_set()


@pytest.mark.parametrize(("name", "threads"), [("orders", 540), ("free", 40)])
def test_only_waiters_for_a_kept_lock_add_threads_at_once(engine, monkeypatch, name, threads):
    """The commit needs a thread only after every earlier request has got one."""
    monkeypatch.setattr(_fastapi, "_INTERVAL", LONG)

    def count_threads_during_waits():
        with ExitStack() as waits:
            for _ in range(500):
                waits.enter_context(_fastapi.yield_thread([name]))
            return anyio.from_thread.run(count_threads)

    with Session(engine) as session:
        lock("orders")(add)(session)
        assert asyncio.run(anyio.to_thread.run_sync(count_threads_during_waits)) == threads


@pytest.fixture(
    params=[
        pytest.param(driver, marks=[pytest.mark.proof] if vendor == "mysql" else [])
        for driver, vendor in ASYNC_DRIVERS.items()
    ]
)
def run_async(request):
    """A function that runs a coroutine function with an engine."""

    async def main(test):
        engine = create_async_engine(url.set(drivername=request.param))
        try:
            await test(engine)
        finally:
            await engine.dispose()

    url = adapters.database_url(request, ASYNC_DRIVERS[request.param])
    with adapters.open_engine(url):
        yield lambda test: asyncio.run(main(test))


@pytest.mark.parametrize("open_database", [AsyncSession, lambda engine: engine.connect()])
def test_async_transaction_keeps_its_locks_without_blocking_the_loop(
    run_async, open_database, redis_url, name, monkeypatch
):
    async def test(engine):
        client = adopt(redis.asyncio.Redis.from_url(redis_url), renew="with")
        async with open_database(engine) as database, client:
            for end in database.commit, database.rollback:
                async with lock("orders"), client.lock(name):
                    await database.execute(text(insert()))
                assert is_held("orders") and await client.exists(name)
                with monkeypatch.context() as patch:
                    patch.delattr(BlockingConnection, "_last_response")
                    await end()
                assert not (is_held("orders") or await client.exists(name))

            async with lock("orders") as held:
                await database.execute(text(insert()))
            lose(held)
            with pytest.raises(redlatch.LockLost):
                await database.commit()
            await database.rollback()
            assert await database.scalar(text(COUNT)) == 1

    run_async(test)


def test_async_load_is_cached_after_the_commit(run_async):
    @redlatch.cached("count", keep=LONG, cache=DictCache(), ignore=["session"])
    async def count(session):
        return await session.scalar(text(COUNT))

    async def test(engine):
        async with AsyncSession(engine) as session:
            for end in session.rollback, session.commit:
                add(session)
                await session.flush()
                assert await count(session) == 1
                await end()
        assert await count(None) == 1

    run_async(test)


@pytest.mark.parametrize("run_async", ["postgresql+asyncpg", "postgresql+psycopg"], indirect=True)
def test_async_session_detects_an_aborted_transaction_and_a_blocked_row(run_async, short_limit):
    update = text("UPDATE kept_shipments SET note = 'seen'")

    async def test(engine):
        async with AsyncSession(engine) as session, AsyncSession(engine) as other:
            async with job():
                await session.execute(text(insert()))
            with suppress(exc.DBAPIError):
                await session.execute(text("SELECT 1 / 0"))
            await session.commit()
            assert not is_done()

            add(session)
            await session.commit()
            await session.execute(update)
            blocked = asyncio.create_task(other.execute(update))
            is_rejected = pytest.raises(redlatch.LockHeld, match="has locked a row")
            with redlatch.Client() as client, client.lock("orders"), is_rejected:
                await redlatch.acquire_async("orders")
            await session.rollback()
            await blocked

    run_async(test)


PROGRAM = """
import os, sys
import redlatch

with redlatch.lock("before the import"):
    assert not {"sqlalchemy", "django"} & sys.modules.keys()

from sqlalchemy import create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

session = Session(create_engine(sys.argv[1]))
session.execute(text("SELECT 1"))  # the session has a connection before redlatch listens

def write(name):
    with redlatch.lock(name):
        session.execute(text(f"INSERT INTO kept_shipments (id) VALUES ('{name}')"))
    return bool(redlatch.who(name).holders)

assert write("first")
if not os.fork():
    os._exit(redlatch._transactions._rules.is_kept(["first"]))
assert os.wait()[1] == 0
modules = set(sys.modules)
session.commit()
assert modules == set(sys.modules)
assert not redlatch.who("first").holders
assert write("never committed")
"""


def test_program_that_imports_sqlalchemy_late_forks_and_exits_without_a_commit(engine):
    command = [sys.executable, "-W", "ignore:This process", "-c", PROGRAM, str(engine.url)]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")
    assert_released("never committed")
    assert committed(engine) == 1


def test_private_attributes_exist(engine):
    with Session(engine) as session:
        connection = session.connection()
        registry = sys.modules["sqlalchemy.orm.session"]._sessions
        assert session in [ref() for ref in registry.valuerefs()]
        assert {entry[0] for entry in session.get_transaction()._connections.values()} == {
            connection
        }
        assert connection._is_autocommit_isolation() is False


@on_postgresql
@pytest.mark.parametrize("query", ["SELECT gen_random_uuid()", "SELECT * FROM pg_get_keywords()"])
def test_job_whose_function_only_reads_needs_no_commit(engine, query):
    with Session(engine) as session, job():
        session.execute(text(query))
    assert is_done()


@pytest.mark.parametrize("changes_again", [True, False])
def test_change_is_found_beside_an_earlier_unflushed_one(engine, changes_again):
    _sqlalchemy.listen()
    with Session(engine) as session:
        add(session)
        session.commit()
        shipment = session.query(Shipment).one()
        shipment.note = "packed"
        with lock("orders"):
            if changes_again:
                shipment.note = "sent"
        assert is_held("orders") == changes_again


def test_job_is_recorded_if_an_earlier_listener_raises():
    program = """
import redlatch
from sqlalchemy import create_engine, event, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

event.listen(Session, "after_commit", lambda session: 1 / 0)
with Session(create_engine("sqlite://")) as session:
    with redlatch.once("ship", slot="42", keep=60):
        session.execute(text("CREATE TABLE parcels (id int)"))
    session.commit()
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False)
    assert b"ZeroDivisionError" in result.stderr
    assert is_done()


def test_interrupted_release_lets_the_session_finish_its_commit(engine, monkeypatch):
    def release_and_cancel(*args):
        release_all(*args)
        raise asyncio.CancelledError

    release_all = _rules._release_all
    monkeypatch.setattr(_rules, "_release_all", release_and_cancel)
    with Session(engine) as session:
        with lock("orders"):
            add(session)
        with pytest.raises(asyncio.CancelledError):
            session.commit()
        assert not session.in_transaction()


def test_guard_of_a_kept_lock_obeys_the_latest_wait(engine, monkeypatch):
    async def admits(session, resource, fence, digest, wait_ms):
        waits.append(wait_ms)
        return True

    waits = []
    monkeypatch.setattr(_fence, "admits", admits)
    with Session(engine) as session:
        for options in {"wait": 1}, {"wait": 5}, {}:
            with lock("orders", **options) as held:
                add(session)
                held.guard_transaction(session)
    assert waits == [1000, 5000, _protocol.FOREVER]


@pytest.mark.parametrize(
    ("engine", "statement"),
    [
        ("sqlite", "VACUUM"),
        ("sqlite", "CREATE TABLE parcels (id int)"),
        ("sqlite", "SELECT random()"),
        ("mysql", "SELECT UTC_TIMESTAMP()"),
        ("mysql", f"TRUNCATE {Shipment.__tablename__}"),
        ("postgresql", "DO 'BEGIN END'"),
    ],
    indirect=["engine"],
)
def test_job_whose_statement_leaves_nothing_to_commit_is_recorded(engine, statement):
    stock_engine = create_engine(engine.url, poolclass=NullPool)  # it sends no BEGIN to SQLite
    with Session(stock_engine) as session, job():
        session.execute(text(statement))
    assert is_done()


def test_job_that_is_not_recorded_says_why(engine, caplog):
    with Session(engine) as session, job():
        add(session)
    assert "job 'ship' is not recorded" in caplog.text


@pytest.mark.parametrize("commits_in_block", [True, False])
@pytest.mark.parametrize("commit", ["method", "statement"])
def test_commit_below_a_session_records_the_job(engine, commit, commits_in_block):
    def commit_below():
        if commit == "method":
            connection.commit()
        else:
            connection.execute(text("COMMIT"))

    with engine.connect() as connection:
        connection.begin()
        with Session(connection) as session:
            with job():
                add(session)
                session.flush()
                if commits_in_block:
                    commit_below()
            if not commits_in_block:
                commit_below()
    assert is_done()


def test_session_that_a_finished_task_has_begun_keeps_the_lock(engine):
    async def ship(session):
        add(session)

    async def main():
        with Session(engine) as session:
            async with lock("orders"):
                await asyncio.create_task(ship(session))
            assert is_held("orders")

    asyncio.run(main())


def test_large_unflushed_batch_keeps_each_lock(engine, monkeypatch):
    monkeypatch.setattr(_sqlalchemy, "_MAX_COMPARED", 2)
    with Session(engine, expire_on_commit=False) as session:
        shipments = [add(session) for _ in range(5)]
        session.commit()
        session.connection()
        for number, shipment in enumerate(shipments):
            with lock(f"orders/{number}"):
                shipment.note = "sent"
        assert all(is_held(f"orders/{number}") for number in range(5))


def test_requests_that_share_a_session_share_its_kept_lock(engine):
    """A test's fixture can give every request one session, which never commits."""

    def view(session):
        with lock("orders", wait=0):
            add(session)

    with Session(engine) as session:
        for _ in range(2):
            with ThreadPoolExecutor(1) as thread:
                thread.submit(contextvars.Context().run, view, session).result()
        assert is_held("orders")


class Shop(DeclarativeBase):
    pass


class Address(Shop):
    __tablename__ = "addresses"
    id: Mapped[int] = mapped_column(primary_key=True)
    customer_id: Mapped[int | None] = mapped_column(ForeignKey("customers.id"))


class Order(Shop):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    customer_id: Mapped[int | None] = mapped_column(ForeignKey("customers.id"))


class Customer(Shop):
    __tablename__ = "customers"
    id: Mapped[int] = mapped_column(primary_key=True)
    visits: Mapped[int] = mapped_column(default=0)
    address: Mapped[Address | None] = relationship()
    orders: Mapped[list[Order]] = relationship()


@pytest.fixture
def shop(engine):
    _sqlalchemy.listen()
    Shop.metadata.create_all(engine)
    with Session(engine) as session, session.begin():
        session.add(Customer(id=1, orders=[Order()]))
    return engine


def test_release_does_not_load_a_replaced_relationship(shop):
    async def main():
        async_engine = create_async_engine(shop.url.set(drivername="sqlite+aiosqlite"))
        try:
            async with AsyncSession(async_engine) as session:
                async with lock("orders"):
                    customer = await session.get(Customer, 1)
                    customer.address = Address()
                assert is_held("orders")
        finally:
            await async_engine.dispose()

    asyncio.run(main())


def test_change_in_place_is_found_beside_an_earlier_unflushed_one(shop):
    with Session(shop) as session:
        customer = session.get(Customer, 1)
        orders = customer.orders
        customer.visits += 1
        with lock("orders"):
            orders.clear()
        assert is_held("orders")


@pytest.mark.parametrize("form", ["block", "decorator"])
def test_worker_that_receives_an_object_cannot_take_its_kept_lock(engine, form):
    def block(shipment):
        with lock("orders", wait=0):
            pass

    worker = block if form == "block" else lock("orders", wait=0)(lambda shipment: None)
    with Session(engine) as session, ThreadPoolExecutor(1) as thread:
        with lock("orders"):
            shipment = add(session)
        with pytest.raises(redlatch.LockHeld):
            thread.submit(contextvars.Context().run, worker, shipment).result()


@pytest.mark.parametrize("writer", ["task", "holder"])
def test_transaction_that_a_running_task_has_begun_keeps_the_lock(engine, writer):
    """FastAPI's middleware runs the view in a task, which commits after the response."""

    async def view(session, responded):
        add(session)
        responded.set()
        await asyncio.Event().wait()

    async def main():
        responded = asyncio.Event()
        with Session(engine) as session:
            async with job(), lock("orders"):
                task = asyncio.create_task(view(session, responded))
                await responded.wait()
                if writer == "holder":
                    add(session)
            assert is_held("orders")
        task.cancel()

    asyncio.run(main())
    assert not is_done()


@on_postgresql
@pytest.mark.parametrize("statement", ["NOTIFY shipped", "SELECT pg_notify('shipped', '42')"])
def test_job_whose_notification_is_rolled_back_runs_again(engine, statement):
    with Session(engine) as session, job():
        session.execute(text(statement))
    assert not is_done()


@on_postgresql
def test_table_lock_takes_no_snapshot(engine):
    repeatable = engine.execution_options(isolation_level="REPEATABLE READ")
    with repeatable.connect() as reader, lock("orders"):
        reader.execute(text(f"LOCK TABLE {Shipment.__tablename__} IN ACCESS SHARE MODE"))
        with engine.begin() as writer:
            writer.execute(text(insert()))
        assert reader.scalar(text(COUNT)) == 1


@on_postgresql
def test_commit_statement_in_an_aborted_transaction_fails_the_job(engine):
    with engine.connect() as connection:
        with job():
            connection.execute(text(insert()))
        with pytest.raises(exc.DataError):
            connection.execute(text("SELECT 1 / 0"))
        connection.execute(text("COMMIT"))
    assert not is_done()


@pytest.mark.parametrize("engine", ["mysql"], indirect=True)
def test_procedure_that_fails_after_a_write_keeps_the_lock(engine):
    with Session(engine) as session:
        session.execute(text("DROP PROCEDURE IF EXISTS ship"))
        session.execute(
            text(f"CREATE PROCEDURE ship() BEGIN {insert()}; SIGNAL SQLSTATE '45000'; END")
        )
        session.commit()
        with lock("orders"), pytest.raises(exc.OperationalError):
            session.execute(text("CALL ship()"))
        assert is_held("orders")
