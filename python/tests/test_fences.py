"""Which holders guard_transaction admits, on SQLite and with a scripted agent."""

import sqlite3
from contextlib import closing

import pytest

import redlatch
from scripted import error, ok


@pytest.fixture
def database():
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.executescript(redlatch.FENCE_SCHEMA)
        yield connection


@pytest.fixture
def write(agent, database):
    """A function that guards a transaction with a grant that has the given fields."""

    def guard(fence, digest="a", resource=None, **grant):
        agent.reply("acquire", ok(fence=str(fence), digest=digest, **grant))
        held = redlatch.acquire("x", wait=0)
        with database:
            held.guard_transaction(database.cursor(), resource)

    return guard


def rows(database):
    return database.execute("SELECT * FROM redlatch_fences ORDER BY resource").fetchall()


def test_same_or_later_holder_is_admitted_without_the_store(agent, database, write):
    write(7)
    write(7)
    write(8, "b")
    assert rows(database) == [("x", 8, "b")]
    assert "renew" not in agent.ops()


@pytest.mark.parametrize("renewal", [ok(), error("lost"), error("unavailable")])
@pytest.mark.parametrize(("fence", "digest"), [(6, "a"), (7, "b")])
def test_earlier_or_other_holder_is_rejected(agent, database, write, fence, digest, renewal):
    write(7)
    agent.reply("renew", renewal)
    with pytest.raises(redlatch.LockLost, match="a later holder has written 'x'"):
        write(fence, digest)
    assert rows(database) == [("x", 7, "a")]


@pytest.mark.parametrize("grant", [{"shared": True}, {"lock": "x@1"}], ids=["reader", "window"])
def test_concurrent_holder_is_admitted_only_if_the_store_confirms_it(agent, write, grant):
    write(7)
    agent.reply("renew", error("lost"), error("unavailable"))
    with pytest.raises(redlatch.LockLost):
        write(6, **grant)
    with pytest.raises(redlatch.Unavailable):
        write(6, **grant)
    write(6, **grant)


def test_earlier_holder_of_the_same_window_is_rejected(write):
    write(7, lock="x@1")
    with pytest.raises(redlatch.LockLost):
        write(6, lock="x@1")


def test_resources_have_separate_fences(database, write):
    write(7)
    write(6, resource="y")
    assert rows(database) == [("x", 7, "a"), ("y", 6, "a")]


def test_lock_without_a_fence_is_rejected(write):
    with pytest.raises(ValueError, match="no fence"):
        write(0)


def test_each_of_several_locks_records_its_own_fence(agent, database):
    locks = [{"name": "a", "fence": "1", "digest": "p"}, {"name": "b", "fence": "2", "digest": "q"}]
    agent.reply("acquire", ok(locks=locks))
    held = redlatch.acquire_all(["b", "a"])
    with pytest.raises(ValueError, match="omit resource"):
        held.guard_transaction(database.cursor(), "both")
    held.guard_transaction(database.cursor())
    assert rows(database) == [("a", 1, "p"), ("b", 2, "q")]
