"""Runs the purchases of docs/python/orms.md on PostgreSQL and MariaDB.

test_django.py runs the page's other views.
"""

import os
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
from sqlalchemy import create_engine, exc, make_url, text
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from sqlalchemy.orm.exc import DetachedInstanceError

import golang
import recipes
import redlatch
import shop
from support import LONG, until

pytestmark = pytest.mark.proof

POOL_SIZE = 3
CALLERS = 40
PRICE = 10
AFFORDABLE = 25  # the number of purchases that the balance covers
BALANCE = AFFORDABLE * PRICE

GUNICORN = f"gunicorn --threads {CALLERS} --timeout 0 --no-control-socket --bind fd://{{fd}} "
UVICORN = "uvicorn --log-level warning --fd {fd} "


class Recipe(NamedTuple):
    file: str
    server: str
    refresh: str  # the statement that discards what was read before the lock


RECIPES = {
    "flask": Recipe("purchases.py", GUNICORN + "purchases:app", "db.session.close()"),
    "fastapi": Recipe(
        "async_purchases.py", UVICORN + "async_purchases:app", "await session.close()"
    ),
    "django": Recipe("catalog/purchases.py", GUNICORN + "shop:app", "wallet.refresh_from_db()"),
}


class Base(DeclarativeBase):
    pass


class User(Base):
    __tablename__ = "wallets"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]


@pytest.fixture(scope="module", params=["postgres", "mysql"])
def engine(request):
    """An engine for a database that has the table of fences."""
    with golang.start_store(request.param) as store_url:
        url = make_url(store_url).set(query={})
        if request.param == "postgres":
            url, schema = url.set(drivername="postgresql+psycopg"), redlatch.FENCE_SCHEMA
        else:
            url, schema = url.set(drivername="mysql+pymysql"), redlatch.MYSQL_FENCE_SCHEMA
        engine = create_engine(url, pool_size=POOL_SIZE, max_overflow=0, pool_timeout=0)
        execute(engine, schema)
        yield engine
        engine.dispose()


@pytest.fixture(autouse=True)
def wallet(engine):
    execute(engine, "CREATE TABLE wallets (id int PRIMARY KEY, owner text, balance int)")
    execute(engine, f"INSERT INTO wallets VALUES (1, 'ann', {BALANCE})")
    yield
    execute(engine, "DROP TABLE wallets")
    execute(engine, "DELETE FROM redlatch_fences")


def execute(engine, statement):
    with engine.begin() as connection:
        connection.execute(text(statement))


def balance(engine):
    with Session(engine) as session:
        return session.get_one(User, 1).balance


def edit(file, old, new):
    source = Path(file).read_text(encoding="utf-8")
    assert old in source
    recipes.write(file, source.replace(old, new))


@pytest.fixture(params=RECIPES)
def recipe(request, engine, manual_libraries, monkeypatch, project):
    """Complete the application of a recipe."""
    os.rename("shop.py", "events.py")
    shutil.copy(Path(__file__).parent / "orms" / f"{request.param}_shop.py", "shop.py")
    recipes.write("catalog/models.py", "from shop import Wallet")
    async_driver = "mysql+aiomysql" if engine.name == "mysql" else "postgresql+asyncpg"
    async_url = engine.url.set(drivername=async_driver)
    monkeypatch.setenv("DATABASE_URL", engine.url.render_as_string(hide_password=False))
    monkeypatch.setenv("ASYNC_DATABASE_URL", async_url.render_as_string(hide_password=False))
    monkeypatch.setenv("POOL_SIZE", str(POOL_SIZE))
    monkeypatch.setenv("PYTHONPATH", manual_libraries, prepend=os.pathsep)
    recipe = RECIPES[request.param]
    edit(recipe.file, "wait=10", f"wait={LONG}")  # the machine may be slow
    return recipe


def buy(port):
    return recipes.request(port, "POST", "/purchases")[0]


def buy_together(ports, loaded):
    """Count the statuses of purchases, of which `loaded` read their row before any has the lock."""
    with ThreadPoolExecutor(len(ports)) as callers:
        with redlatch.lock("wallets/1"):
            statuses = callers.map(buy, ports)
            until(lambda: len(shop.recorded("loaded")) >= loaded)
        return Counter(statuses)


def test_each_purchase_is_charged_with_more_callers_than_connections(recipe, engine):
    # Only in Django does a waiting request keep its connection.
    loaded = 2 * POOL_SIZE if recipe is RECIPES["django"] else CALLERS
    with recipes.serving(recipe.server) as first, recipes.serving(recipe.server) as second:
        statuses = buy_together([first, second] * (CALLERS // 2), loaded)
    assert statuses == {204: AFFORDABLE, 402: CALLERS - AFFORDABLE}
    assert balance(engine) == 0


def test_row_from_before_the_lock_loses_charges(recipe, engine):
    edit(recipe.file, recipe.refresh, "")
    if recipe is not RECIPES["django"]:  # continue the transaction that loaded the user
        edit(recipe.file, ".begin()", ".begin_nested()")
        commit = recipe.refresh.replace("close", "commit")
        edit(recipe.file, "-= PRICE", f"-= PRICE; {commit}")
    with recipes.serving(recipe.server) as port:
        assert buy_together([port] * POOL_SIZE, POOL_SIZE) == {204: POOL_SIZE}
    assert balance(engine) == BALANCE - PRICE


def test_failed_write_and_stale_holder_charge_nothing(recipe, engine):
    with recipes.serving(recipe.server) as port:
        execute(engine, f"ALTER TABLE wallets ADD CONSTRAINT frozen CHECK (balance = {BALANCE})")
        assert [buy(port) for _ in range(5)] == [500] * 5
        execute(engine, "ALTER TABLE wallets DROP CONSTRAINT frozen")
        assert buy(port) == 204
        execute(engine, "UPDATE redlatch_fences SET fence = 2 * fence")  # a later holder's write
        assert buy(port) == 500
    assert balance(engine) == BALANCE - PRICE


def test_close_discards_changes_and_detaches_objects(engine):
    with Session(engine) as session:
        user = session.get_one(User, 1)
        user.balance = 1
        session.flush()
        session.close()
        assert engine.pool.checkedout() == 0
        user.balance = 2
        session.commit()
        assert balance(engine) == BALANCE

        user = session.get_one(User, 1)
        user.balance = 3
        session.commit()
        session.close()
        assert balance(engine) == 3
        with pytest.raises(DetachedInstanceError):
            _ = user.id


@pytest.mark.parametrize("end_transaction", [Session.commit, Session.rollback])
def test_name_of_the_lock_reloads_an_expired_object(engine, end_transaction):
    with Session(engine) as session:
        user = session.get_one(User, 1)
        end_transaction(session)
        user_id = user.id
        execute(engine, "UPDATE wallets SET balance = 0")  # the previous holder
        assert session.get_one(User, user_id).balance == BALANCE


def test_refresh_reads_the_old_snapshot_on_mysql(engine):
    want = BALANCE if engine.name == "mysql" else 0
    with Session(engine) as session:
        user = session.get_one(User, 1)
        execute(engine, "UPDATE wallets SET balance = 0")  # the previous holder
        session.refresh(user)
        assert user.balance == want
        session.expire_all()
        assert user.balance == want


def test_waiters_take_the_connection_of_a_holder_that_rolls_back(engine):
    with Session(engine) as holder, ExitStack() as waiters:
        holder.get_one(User, 1)
        holder.rollback()
        for _ in range(POOL_SIZE):
            waiters.enter_context(Session(engine)).get_one(User, 1)
        with pytest.raises(exc.TimeoutError):
            holder.get_one(User, 1)
