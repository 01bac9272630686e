"""A worker process whose threads or asyncio tasks each acquire and release their own lock.

Its argument is an ownLoad in JSON. For each duration in nanoseconds on standard input, it runs one
round and prints a worker for each thread or task.
"""

import asyncio
import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any

import redis
import redis.asyncio
from dogpile.cache import make_region

import redlatch

TTL = 30
KEEP = 3600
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


def connect_cache(library: str, url: str) -> NewLock:
    """Return a function that reads a cached value in place of acquiring a lock."""

    def load(key: str) -> str:
        return f"a value of about fifty bytes for {key}, such as a token"

    cached: Callable[[str], str]
    if library == "redlatch":
        cache = redis.Redis.from_url(url)
        cached = redlatch.Client(url).cached("hit/{key}", keep=KEEP, cache=cache)(load)
    else:
        arguments = {"url": url, "distributed_lock": True, "thread_local_lock": False}
        region = make_region().configure("dogpile.cache.redis", KEEP, arguments)
        cached = region.cache_on_arguments()(load)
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
    if load["Cached"]:
        new_lock = connect_cache(library, url)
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
