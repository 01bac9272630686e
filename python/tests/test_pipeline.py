"""Held.guard_transaction in psycopg's pipeline mode."""

import asyncio

import pytest

import redlatch
from support import LONG, command


def test_guard_in_pipeline_mode(postgres_url, name):
    import psycopg

    async def guard_async(held):
        connection = await psycopg.AsyncConnection.connect(postgres_url)
        async with connection, connection.pipeline():
            await held.guard_transaction_async(connection.cursor())

    def guard(held, **options):
        with psycopg.connect(postgres_url, **options) as connection, connection.pipeline():
            held.guard_transaction(connection.cursor())

    stale = redlatch.acquire(name, ttl=LONG)
    command("break", name, "--now", "--yes", "--reason", "test")
    with redlatch.Client() as other, other.lock(name) as later:
        guard(later)
        asyncio.run(guard_async(later))
        with pytest.raises(ValueError, match="autocommit"):
            guard(later, autocommit=True)
        with pytest.raises(redlatch.LockLost, match="a later holder"):
            guard(stale)
    with pytest.raises(redlatch.LockLost):
        stale.release()
