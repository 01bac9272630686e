"""A worker process whose threads request the same missing cache entry.

Its argument is a fillLoad in JSON. For each line on standard input, each thread requests the next
entry once, and the process prints the calls.
"""

import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import redis
from dogpile.cache import make_region

import redlatch

TTL = 30
KEEP = 60

Fill = Callable[[str, Callable[[], bytes]], bytes]


def connect(library: str, poll: float) -> Fill:
    url = os.environ["REDLATCH_URL"]
    if library == "redlatch":
        locks, cache = redlatch.Client(url), redis.Redis.from_url(url)
        return lambda key, load: locks.fill(key, load, keep=KEEP, ttl=TTL, cache=cache)
    arguments = {
        "url": url,
        "distributed_lock": True,
        "thread_local_lock": False,
        "lock_timeout": TTL,
        "lock_sleep": poll,
        "redis_expiration_time": 2 * KEEP,
    }
    region = make_region().configure("dogpile.cache.redis", KEEP, arguments)
    return region.get_or_create


def main() -> None:
    config = json.loads(sys.argv[1])
    fill = connect(config["Library"], config["Poll"] / 1e9)
    value, count = b"x" * config["Bytes"], config["Threads"]
    prefix = f"fill/{config['Library']}/{config['Poll']}"

    def request(key: str) -> dict[str, Any]:
        call: dict[str, Any] = {"Requested": time.monotonic_ns()}

        def load() -> bytes:
            call["Loaded"] = True
            time.sleep(config["Load"] / 1e9)
            return value

        try:
            if fill(key, load) != value:
                call["Failure"] = "wrong value"
        except Exception as error:
            call["Failure"] = repr(error)
        call["Returned"] = time.monotonic_ns()
        return call

    with ThreadPoolExecutor(count) as threads:
        keys = [f"{prefix}/warm-up/{os.getpid()}/{i}" for i in range(count)]
        list(threads.map(fill, keys, [bytes] * count))
        print("{}", flush=True)
        for entry, _ in enumerate(sys.stdin):
            calls = threads.map(request, [f"{prefix}/{entry}"] * count)
            print(json.dumps(list(calls)), flush=True)


if __name__ == "__main__":
    main()
