"""Uses all that the Python package gained in 51183d5a. Do not change it."""

# ruff: noqa: E501

import asyncio
import logging
import multiprocessing
import os
import sqlite3
import threading

import redlatch

HOUR = 3600
VALUES = {"text": "a", "bytes": b"\xff", "json": {"a": [1]}}

# What 51183d5a wrote to an application's cache for VALUES, with keep and stale.
RECORDED = {
    "redlatch:load:text": b"d819ff832a79c8fe9b3f4b0d39e558f9",
    "redlatch:version:text": b"d819ff832a79c8fe9b3f4b0d39e558f9.5f9a1be648e0d2b4b372ccb24cc3a39a",
    "redlatch:value:text": b"d819ff832a79c8fe9b3f4b0d39e558f9.5f9a1be648e0d2b4b372ccb24cc3a39a text\na",
    "redlatch:stale:text": b"d819ff832a79c8fe9b3f4b0d39e558f9.5f9a1be648e0d2b4b372ccb24cc3a39a text\na",
    "redlatch:fresh:text": b"d819ff832a79c8fe9b3f4b0d39e558f9.5f9a1be648e0d2b4b372ccb24cc3a39a",
    "redlatch:load:bytes": b"210069b56e2368bd1da8c4c363fc4981",
    "redlatch:version:bytes": b"210069b56e2368bd1da8c4c363fc4981.f143451e95ddddd99e7735f11e1d313d",
    "redlatch:value:bytes": b"210069b56e2368bd1da8c4c363fc4981.f143451e95ddddd99e7735f11e1d313d bytes\n\xff",
    "redlatch:stale:bytes": b"210069b56e2368bd1da8c4c363fc4981.f143451e95ddddd99e7735f11e1d313d bytes\n\xff",
    "redlatch:fresh:bytes": b"210069b56e2368bd1da8c4c363fc4981.f143451e95ddddd99e7735f11e1d313d",
    "redlatch:load:json": b"cedbafd176911a41732f262ad0c83ac0",
    "redlatch:version:json": b"cedbafd176911a41732f262ad0c83ac0.685adb70daffd963deea415767bd42f5",
    "redlatch:value:json": b'cedbafd176911a41732f262ad0c83ac0.685adb70daffd963deea415767bd42f5 json\n{"a":[1]}',
    "redlatch:stale:json": b'cedbafd176911a41732f262ad0c83ac0.685adb70daffd963deea415767bd42f5 json\n{"a":[1]}',
    "redlatch:fresh:json": b"cedbafd176911a41732f262ad0c83ac0.685adb70daffd963deea415767bd42f5",
}


class Cache(dict):
    def set(self, key, value, seconds):
        assert isinstance(value, bytes) and isinstance(seconds, int)
        self[key] = value


def fail():
    raise OSError("the source is down")


def recorded_entries():
    for name, value in VALUES.items():
        cache = Cache(RECORDED)

        def fill(load, name=name, cache=cache, **options):
            return redlatch.fill(name, load, keep=HOUR, cache=cache, **options)

        assert fill(lambda: "new") == fill(lambda: "new", stale=HOUR) == value
        del cache[f"redlatch:value:{name}"], cache[f"redlatch:fresh:{name}"]  # keep has passed
        assert fill(fail, stale=HOUR) == value
        assert fill(lambda: "new", stale=HOUR) == fill(fail) == "new"


def decorator():
    loads = []
    cached = redlatch.cached("p/{id}", keep=HOUR, cache=Cache(), stale=HOUR, wait=HOUR)
    assert isinstance(cached, redlatch.Cached)

    @cached
    def product(id, color="red"):
        loads.append(id)
        return {"id": id}

    function: redlatch.CachedFunction[..., dict] = product
    assert function(1) == function(1) == {"id": 1} and function.__name__ == "product"
    function.forget(1)
    assert function(1) == {"id": 1} and loads == [1, 1]


def outage():
    with redlatch.Client(f"redis+unix://{os.environ['TMPDIR']}/no.sock") as client:
        options = {"keep": HOUR, "cache": Cache(), "on_unavailable": "load"}
        assert client.fill("down", lambda: "1", **options) == "1"
        assert client.cached("down", **options)(lambda: "2")() == "1"


def owner_of_a_lock():
    with redlatch.lock("child"):
        return redlatch.who("child").holders[0].owner


def settings():
    redlatch.configure(owner="ann")
    redlatch.configure(gaps=True)  # keeps the owner
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        assert owner_of_a_lock() == pool.apply(owner_of_a_lock) == "ann"
    redlatch.configure()


def election():
    stop = threading.Event()
    assert redlatch.elect("leader", lambda held: held.name, stop=stop) == "leader"
    stop.set()
    assert redlatch.elect("leader", lambda held: held.name, stop=stop) is None


def sqlite_guard():
    connection = sqlite3.connect(":memory:")
    connection.execute(redlatch.FENCE_SCHEMA)
    with redlatch.lock("guarded") as held, connection:
        connection.execute("BEGIN")
        held.guard_transaction(connection.cursor())
    assert connection.execute("SELECT fence FROM redlatch_fences").fetchall() == [(held.fence,)]
    connection.close()


async def coroutines():
    loads = []
    options = {"keep": HOUR, "cache": Cache(), "stale": HOUR, "on_unavailable": "load"}

    @redlatch.cached("lists/{id}", **options)
    async def load(id=1):
        loads.append(id)
        return [id]

    assert await load(1) == await redlatch.fill_async("lists/1", load, **options) == [1]
    await load.forget_async(id=1)
    assert await load(1) == [1] and loads == [1, 1]
    await redlatch.close_async()


if __name__ == "__main__":
    logging.disable()  # failed reloads and the outage are logged
    recorded_entries()
    decorator()
    outage()
    settings()
    election()
    sqlite_guard()
    asyncio.run(coroutines())
    redlatch.close()
    print("finished")
