"""The refresher of refresh_proof_test.go, in Python."""

import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis

import redlatch

READERS, REFRESHES, PAUSE = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])
ALL_READERS = int(sys.argv[4])

cache = redis.Redis.from_url(f"redis://{os.environ['CACHE_ADDR']}", socket_timeout=None)
redlatch.configure(os.environ["REDLATCH_TEST_REFRESHER"])


@redlatch.cached("row", keep=3600, stale=3600, cache=cache, ignore=["load"])
def cached_row(load):
    return load()


def load_row(caller):
    cache.incr(f"{caller}:loads")
    row = cache.incrby("row", 0)
    time.sleep(PAUSE)
    return row


def load_for_refresh():
    try:
        assert cache.incr("refreshing") == 1, "two refreshes overlap"
        row = load_row("refresh")
        first = int(cache.get("reads"))
        while phase == "steady" and int(cache.get("reads")) <= first + ALL_READERS:
            time.sleep(PAUSE)
        return row
    finally:
        cache.decr("refreshing")


def read():
    floor = cache.zincrby("floor", 0, "row")
    got = cached_row(lambda: load_row("read"))
    assert got >= floor, f"a reader got row {got} after row {floor}"
    cache.incr("reads")


def read_until(finished):
    while not finished.is_set():
        read()
        time.sleep(PAUSE)


def refresh(row):
    got = cached_row.refresh(load_for_refresh)
    assert got >= row, f"a refresh returned row {got} after row {row}"


def update(publish):
    row = cache.incr("row")
    publish(row)
    cache.zadd("floor", {"row": row}, gt=True)


def write():
    for _ in range(REFRESHES):
        update(refresh)
        if phase == "forget":
            time.sleep(PAUSE / 2)
            update(lambda _: cached_row.forget())


def run():
    if phase == "prime":
        read()
        return
    finished = threading.Event()
    with ThreadPoolExecutor(READERS) as pool:
        readers = pool.map(read_until, [finished] * READERS)
        try:
            write()
        finally:
            finished.set()
        list(readers)  # raises their errors


for line in sys.stdin:
    phase = line.strip()
    try:
        run()
    except Exception as error:
        print(repr(error), flush=True)
    else:
        print("ok", flush=True)
