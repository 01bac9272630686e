"""A failed reload inside the caller's PostgreSQL transaction."""

import asyncio
import contextlib
import subprocess
import sys
import types

import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import pages
import recipes
import redlatch
from support import LONG, DictCache

SHOP = """
from django.db import connection

overloaded = False

def render_products():
    if overloaded:
        connection.cursor().execute("SET LOCAL statement_timeout = 1")
        connection.cursor().execute("SELECT pg_sleep(3600)")
    return "products"
"""

DJANGO = """
import os
import sys

import django.conf
import psycopg
import redlatch
import shop

options = psycopg.conninfo.conninfo_to_dict(sys.argv[1])
database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname")}
django.conf.settings.configure(DATABASES={"default": {**database, "OPTIONS": options}})
django.setup()

from catalog import views
from django.core.cache import cache
from django.db import connection, transaction

def render_in_atomic_without_savepoint():
    with transaction.atomic(savepoint=False):  # as Model.save does
        if shop.overloaded:
            raise ValueError
    return "products"

def order(page):
    shop.overloaded = False
    page.forget()
    page()
    cache.delete(f"redlatch:fresh:{os.environ['REDLATCH_NAMESPACE']}/pages/products")
    shop.overloaded = True
    try:
        with transaction.atomic():  # as with ATOMIC_REQUESTS
            connection.cursor().execute("INSERT INTO orders VALUES (1)")
            response = page()
    except Exception as error:
        response = type(error).__name__
    print(response, connection.cursor().execute("DELETE FROM orders").rowcount)

redlatch._cache._fill._RETRY_MS = 3_600_000  # so that a slow machine is not an outage
connection.cursor().execute("CREATE TEMPORARY TABLE orders (id int)")
cached = redlatch.cached("pages/products", keep=3600, stale=3600, cache=cache)
order(views.products_page)
order(cached(shop.render_products))
order(cached(render_in_atomic_without_savepoint))
"""


@pytest.fixture
def stale_cache(monkeypatch):
    """A cache in which the entry "products/count" is stale."""
    monkeypatch.setattr(redlatch._cache._fill, "_RETRY_MS", LONG * 1000)
    cache = DictCache()
    redlatch.fill("products/count", lambda: 7, keep=LONG, stale=LONG, cache=cache)
    del cache["redlatch:fresh:products/count"]
    return cache


def sqlalchemy_url(url, driver):
    return sqlalchemy.make_url(url).set(drivername=f"postgresql+{driver}", query={})


def test_django_commits_or_reports_the_failure(project, postgres_url):
    recipes.write("shop.py", SHOP)
    printed = subprocess.check_output([sys.executable, "-c", DJANGO, postgres_url], text=True)
    assert printed.splitlines() == ["products 1", "OperationalError 0", "ValueError 0"]


@pytest.mark.parametrize("savepoint", [False, True])
def test_sqlalchemy_commits_or_reports_the_failure(savepoint, postgres_url, stale_cache):
    @redlatch.cached("products/count", keep=LONG, stale=LONG, cache=stale_cache)
    def count():
        with session.begin_nested() if savepoint else contextlib.nullcontext():
            return session.scalar(sqlalchemy.text("SELECT 1 / 0"))

    engine = sqlalchemy.create_engine(sqlalchemy_url(postgres_url, "psycopg"))
    with Session(engine) as session:
        session.execute(sqlalchemy.text("CREATE TEMPORARY TABLE orders AS SELECT 1"))
        if savepoint:
            assert count() == 7
            session.commit()
            assert session.scalar(sqlalchemy.text("SELECT count(*) FROM orders")) == 1
        else:
            with pytest.raises(sqlalchemy.exc.DataError):
                count()
    engine.dispose()


@pytest.mark.parametrize("driver", ["asyncpg", "psycopg"])
def test_documented_savepoint_keeps_the_writes(
    driver, postgres_url, stale_cache, caplog, monkeypatch
):
    monkeypatch.setitem(sys.modules, "shop", types.SimpleNamespace(cache=stale_cache))
    example = {}
    exec(pages.example("docs/python/cache.md", "begin_nested"), example)

    async def main():
        engine = create_async_engine(sqlalchemy_url(postgres_url, driver))
        async with AsyncSession(engine) as session:
            await session.execute(sqlalchemy.text("CREATE TEMPORARY TABLE orders AS SELECT 1"))
            assert await example["count_products"](session) == 7
            await session.commit()
            assert await session.scalar(sqlalchemy.text("SELECT count(*) FROM orders")) == 1
        await engine.dispose()

    asyncio.run(main())
    assert '"products" does not exist' in caplog.text
