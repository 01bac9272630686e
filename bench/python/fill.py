"""A worker process whose threads request the same cache entry.

Its argument is a fillLoad in JSON. For each line on standard input, it runs one round and prints
the calls.
"""

import json
import os
import random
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


def connect(config: dict[str, Any]) -> tuple[Fill, Callable[[str], object]]:
    """Return the library's functions that fill and forget an entry."""
    url, keep = os.environ["REDLATCH_URL"], config["Keep"] // 10**9
    if config["Library"] == "redlatch":
        locks, cache = redlatch.Client(url), redis.Redis.from_url(url)
        stale = STALE if config["Stale"] else None
        return (
            lambda key, load: locks.fill(key, load, keep=keep, stale=stale, ttl=TTL, cache=cache),
            lambda key: locks.forget(key, cache=cache),
        )
    arguments = {
        "url": url,
        "distributed_lock": True,
        "thread_local_lock": False,
        "lock_timeout": TTL,
        "lock_sleep": config["Poll"] / 1e9,
        "redis_expiration_time": keep + STALE,
    }
    region = make_region().configure("dogpile.cache.redis", keep, arguments)
    return region.get_or_create, region.delete


def main() -> None:
    config = json.loads(sys.argv[1])
    fill, forget = connect(config)
    value, count = b"x" * config["Bytes"], config["Threads"]
    prefix = "fill/{Library}/{Poll}/{Stale}/{Period}".format(**config)
    period, interval = config["Period"] / 1e9, config["Forget"] / 1e9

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

    def run_thread(key: str) -> list[Call]:
        end, calls = time.monotonic() + period, []
        if interval:
            while time.monotonic() < end + 2 * config["Load"] / 1e9:  # outlasts the last calls
                time.sleep(interval - time.monotonic() % interval)
                forget(key)
            return []
        while not calls or time.monotonic() < end:
            calls.append(request(key))
            if period:
                time.sleep(random.random())  # so that calls arrive in every phase of a load
        return calls

    with ThreadPoolExecutor(count) as threads:
        keys = [f"{prefix}/warm-up/{os.getpid()}/{i}" for i in range(count)]
        list(threads.map(fill, keys, [bytes] * count))
        if config["Stale"]:
            fill(prefix, lambda: value)
        print("{}", flush=True)
        for entry, _ in enumerate(sys.stdin):
            key = prefix if config["Stale"] else f"{prefix}/{entry}"
            by_thread = threads.map(run_thread, [key] * count)
            print(json.dumps([call for calls in by_thread for call in calls]), flush=True)


if __name__ == "__main__":
    main()
