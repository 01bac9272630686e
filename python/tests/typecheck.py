"""Checks the documentation's annotated examples with mypy --strict and pyright. Lint runs it."""

import ast
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import shop
from golang import REPOSITORY

LIBRARIES = """
import sqlite3
import threading

import psycopg
import redis.asyncio
import redlatch
import valkey.asyncio
from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session


async def guard(
    held: redlatch.Held,
    blocking: Session | Connection | sqlite3.Cursor | psycopg.Cursor[object],
    asynchronous: AsyncSession | AsyncConnection | psycopg.AsyncCursor[object],
) -> None:
    held.guard_transaction(blocking)
    await held.guard_transaction_async(asynchronous)


redlatch.configure(redis.Redis())
redlatch.configure(redis.RedisCluster())
redlatch.Client(redis.asyncio.Redis())
redlatch.Client(redis.asyncio.RedisCluster())
redlatch.Client(valkey.Valkey())
redlatch.Client(valkey.asyncio.ValkeyCluster())

fence: int = redlatch.elect("x", lambda held: held.fence)
fence = redlatch.elect("x", lambda held: held.fence, auto_renew=False)
last: int | None = redlatch.elect("x", lambda held: held.fence, stop=threading.Event())
"""

CACHED = """
import json
import pickle

import redlatch
from typing_extensions import assert_type


class Catalog:
    @redlatch.cached("a/{id}", keep=1, ignore=["self"], serializer=json)
    def method(self, id: int) -> str:
        return ""

    @classmethod
    @redlatch.cached("b/{id}", keep=1, ignore=["cls"], serializer=pickle)
    def of_class(cls, id: int) -> str:
        return ""

    @staticmethod
    @redlatch.cached("c/{id}", keep=1)
    def static(id: int) -> str:
        return ""


assert_type(Catalog().method(1), str)
assert_type(Catalog().of_class(1), str)
assert_type(Catalog.of_class(1), str)
assert_type(Catalog().static(1), str)
assert_type(Catalog.static(1), str)
assert_type(redlatch.fill("d", lambda: {1}, keep=1, serializer=pickle), set[int])
Catalog().method("1")  # type: ignore[arg-type]


@redlatch.cached("e/{id}", keep=1)
def price(id: int) -> float:
    return 0


@redlatch.cached("f/{id}", keep=1)
async def price_async(id: int) -> float:
    return 0


async def refresh() -> None:
    assert_type(price.refresh(1), float)
    assert_type(await price_async.refresh(id=1), float)
    assert_type(Catalog.method.refresh(Catalog(), 1), str)
    assert_type(Catalog.of_class.refresh(Catalog, 1), str)
    assert_type(Catalog.static.refresh(1), str)
    assert_type(redlatch.fill("d", lambda: 1.0, keep=1, refresh=True), float)
    assert_type(await redlatch.fill_async("d", lambda: price_async(1), keep=1, refresh=True), float)
    price.refresh("1")  # type: ignore[arg-type]
"""

# If mypy accepts this condition, it reports the unused comment.
CONDITION = """
# mypy: enable-error-code="truthy-bool"
import redlatch

if redlatch.once("mail", every=60):  # type: ignore[truthy-bool]
    pass
"""

# These libraries have no annotations, so only pyright infers their types.
UNTYPED_LIBRARIES = """
import asyncpg
import redlatch
from django.db.backends.utils import CursorWrapper


async def guard(held: redlatch.Held, cursor: CursorWrapper, connection: asyncpg.Connection) -> None:
    held.guard_transaction(cursor)
    await held.guard_transaction_async(connection)
"""


def annotated_examples():
    """Yield a file name and the source of each example that annotates a function."""
    for page in sorted(REPOSITORY.glob("docs/**/*.md")):
        blocks = re.findall(r"^```python\n(.*?)^```", page.read_text("utf-8"), re.M | re.S)
        for number, source in enumerate(blocks, 1):
            if any(getattr(node, "returns", None) for node in ast.walk(ast.parse(source))):
                module = re.sub(r"\W", "_", f"{page.parent.name}_{page.stem}_{number}")
                yield f"{module}.py", source


def main():
    typed = {**dict(annotated_examples()), "libraries.py": LIBRARIES, "cached.py": CACHED}
    typed["condition.py"] = CONDITION
    sources = {**typed, "untyped_libraries.py": UNTYPED_LIBRARIES}
    cache = Path(sys.prefix, "mypy-cache")
    commands = [
        [
            "mypy",
            "--strict",
            "--untyped-calls-exclude=prometheus_client",
            "--follow-imports=silent",
            f"--cache-dir={cache}",
            *typed,
        ],
        ["pyright", "--pythonpath", sys.executable, *sources],
    ]
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(shop.__file__, directory)
        for file, source in sources.items():
            Path(directory, file).write_text(source, "utf-8")
        return max(
            subprocess.call([sys.executable, "-m", *args], cwd=directory) for args in commands
        )


if __name__ == "__main__":
    sys.exit(main())
