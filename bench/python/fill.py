"""A worker process whose threads request the same cache entry.

Its argument is a fillLoad in JSON. For each line on standard input, it runs one round and prints
the calls.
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
STALE = 60

Fill = Callable[[str, Callable[[], bytes]], bytes]
Call = dict[str, Any]


def connect(config: dict[str, Any]) -> Fill:
    """Return the library's function that fills an entry."""
    url, keep = os.environ["REDLATCH_URL"], config["Keep"] // 10**9
    if config["Library"] == "redlatch":
        locks, cache = redlatch.Client(url), redis.Redis.from_url(url)
        stale = STALE if config["Stale"] else None
        return lambda key, load: locks.fill(key, load, keep=keep, stale=stale, ttl=TTL, cache=cache)
    arguments = {
        "url": url,
        "distributed_lock": True,
        "thread_local_lock": False,
        "lock_timeout": TTL,
        "lock_sleep": config["Poll"] / 1e9,
        "redis_expiration_time": keep + STALE,
    }
    region = make_region().configure("dogpile.cache.redis", keep, arguments)
    return region.get_or_create


def main() -> None:
    config = json.loads(sys.argv[1])
    fill = connect(config)
    value, count = b"x" * config["Bytes"], config["Threads"]
    prefix = "fill/{Library}/{Poll}/{Stale}".format(**config)

    def request(key: str) -> Call:
        call: Call = {"Requested": time.monotonic_ns()}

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
        if config["Stale"]:
            fill(prefix, lambda: value)
        print("{}", flush=True)
        for entry, _ in enumerate(sys.stdin):
            key = prefix if config["Stale"] else f"{prefix}/{entry}"
            print(json.dumps(list(threads.map(request, [key] * count))), flush=True)


if __name__ == "__main__":
    main()
