"""A worker process whose threads or asyncio tasks each acquire and release their own lock.

Its argument is an ownLoad in JSON. For each duration in nanoseconds on standard input, it runs one
round and prints a worker for each thread or task.
"""

import asyncio
import json
import os
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Any

import redis
import redis.asyncio
from dogpile.cache import make_region

import redlatch

TTL = 30
KEEP = 3600
KEEP_MISS = 10  # so that the values do not fill the server
WARM_UP = 100_000_000  # nanoseconds

NewLock = Callable[[str], Any]
Worker = dict[str, Any]


def connect(library: str, tasks: int, url: str) -> NewLock:
    if library == "redlatch":
        locks = redlatch.Client(url)
        return lambda name: locks.lock(name, ttl=TTL)
    if tasks:
        server: Any = redis.asyncio.Redis.from_url(url, max_connections=tasks)
    else:
        server = redis.Redis.from_url(url)
    return lambda name: server.lock(name, timeout=TTL)


def connect_all(library: str, count: int, url: str) -> NewLock:
    """Return a function that acquires several locks in place of one."""

    def names(prefix: str) -> list[str]:
        return [f"{prefix}/{i}" for i in range(count)]

    @contextmanager
    def lock_in_order(prefix: str) -> Iterator[None]:
        with ExitStack() as locks:
            for name in sorted(names(prefix)):
                locks.enter_context(server.lock(name, timeout=TTL))
            yield

    if library == "redlatch":
        client = redlatch.Client(url)
        return lambda prefix: client.lock_all(names(prefix), ttl=TTL)
    server = redis.Redis.from_url(url)
    return lock_in_order


def connect_cache(library: str, options: dict[str, Any], url: str) -> NewLock:
    """Return a function that reads a cached value in place of acquiring a lock."""

    def load(key: str) -> object:
        return items or f"a value of about fifty bytes for {key}, such as a token"

    def by_hand(key: str) -> object:
        if (data := cache.get(key)) is None:
            with cache.lock(key + ":lock", timeout=TTL):
                if (data := cache.get(key)) is None:
                    data = json.dumps(load(key))
                    cache.set(key, data, keep)
        return json.loads(data)

    items = [{"id": i, "title": f"product {i}", "cents": i * 7} for i in range(options["Items"])]
    keep = KEEP_MISS if options["Miss"] else KEEP
    cache: Any = redis.Redis.from_url(url)
    cached: Callable[[str], object] = by_hand
    if library == "redlatch":
        stale = keep if options["Stale"] else None
        cached = redlatch.Client(url).cached("hit/{key}", keep=keep, stale=stale, cache=cache)(load)
    elif library == "dogpile.cache":
        arguments = {"url": url, "distributed_lock": True, "thread_local_lock": False}
        region = make_region().configure("dogpile.cache.redis", keep, arguments)
        cached = region.cache_on_arguments()(load)
    if options["Miss"]:
        return lambda _: nullcontext(cached(uuid.uuid4().hex))
    return lambda name: nullcontext(cached(name))


def summarize(start: int, waits: list[int]) -> Worker:
    return {"Turns": len(waits), "Last": time.monotonic_ns() - start, "Waits": waits}


def run_thread(new_lock: NewLock, name: str, start: int, duration: int) -> Worker:
    waits: list[int] = []
    while (requested := time.monotonic_ns()) < start + duration or not waits:
        with new_lock(name):
            waits.append(time.monotonic_ns() - requested)
    return summarize(start, waits)


async def run_task(new_lock: NewLock, name: str, start: int, duration: int) -> Worker:
    waits: list[int] = []
    while (requested := time.monotonic_ns()) < start + duration or not waits:
        async with new_lock(name):
            waits.append(time.monotonic_ns() - requested)
    return summarize(start, waits)


def main() -> None:
    load = json.loads(sys.argv[1])
    library, url = load["Library"], os.environ["REDLATCH_URL"]
    if load["Cache"]:
        new_lock = connect_cache(library, load["Cache"], url)
    elif load["Names"]:
        new_lock = connect_all(library, load["Names"], url)
    else:
        new_lock = connect(library, load["Tasks"], url)
    names = [f"python/{i}" for i in range(load["Tasks"] or load["Threads"])]
    # Connections belong to a thread or an event loop, so all rounds use the same ones.
    threads, loop = ThreadPoolExecutor(len(names)), asyncio.new_event_loop()

    def run_round(duration: int) -> list[Worker]:
        start = time.monotonic_ns()
        if load["Tasks"]:
            tasks = [loop.create_task(run_task(new_lock, name, start, duration)) for name in names]
            return loop.run_until_complete(asyncio.gather(*tasks))
        return list(threads.map(lambda name: run_thread(new_lock, name, start, duration), names))

    run_round(WARM_UP)
    print("{}", flush=True)
    for line in sys.stdin:
        print(json.dumps(run_round(int(line))), flush=True)


if __name__ == "__main__":
    main()
