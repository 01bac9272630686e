"""A worker process of the Python scenarios.

Its argument is a pythonLoad in JSON. For each duration in nanoseconds on standard input, it runs
one round and prints the holds.
"""

import json
import os
import random
import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

import redis
import redis_lock

import redlatch
from redlatch.redis_py import adopt

TTL = 30
NAME = "python"

NewLock = Callable[[], AbstractContextManager[Any]]
Hold = tuple[int, int, int]  # requested, acquired and released, on a clock that processes share


def connect(library: str, url: str) -> NewLock:
    locks, server = redlatch.Client(url), redis.Redis.from_url(url)
    adopted = adopt(redis.Redis.from_url(url), renew=True, gaps=False)  # like redlatch.Client
    return {
        "redlatch": lambda: locks.lock(NAME, ttl=TTL),
        "redis-py, adopted": lambda: adopted.lock(NAME, timeout=TTL),
        "redis-py": lambda: server.lock(NAME, timeout=TTL),
        "redis-py, 1 ms polls": lambda: server.lock(NAME, timeout=TTL, sleep=0.001),
        "python-redis-lock": lambda: redis_lock.Lock(server, NAME, expire=TTL),
    }[library]


def run_loop(new_lock: NewLock, load: dict[str, Any], duration: int) -> list[Hold]:
    holds = []
    end = time.monotonic_ns() + duration
    while (requested := time.monotonic_ns()) < end:
        with new_lock():
            acquired = time.monotonic_ns()
            if load["Hold"]:
                time.sleep((load["Hold"] + random.uniform(0, load["Jitter"])) / 1e9)
            holds.append((requested, acquired, time.monotonic_ns()))
        if load["Pause"]:
            time.sleep(load["Pause"] / 1e9)
    return holds


def main() -> None:
    load = json.loads(sys.argv[1])
    new_lock = connect(load["Library"], os.environ["REDLATCH_URL"])
    with new_lock():  # connects and loads the scripts
        pass
    print("{}", flush=True)
    for line in sys.stdin:
        holds = run_loop(new_lock, load, int(line))
        keys = ("Requested", "Acquired", "Released")
        print(json.dumps([dict(zip(keys, hold, strict=True)) for hold in holds]), flush=True)


if __name__ == "__main__":
    main()
