"""A single-threaded worker process in a crowd that wants one lock.

Its argument is a crowdConfig in JSON. Each phase takes two lines of standard input: a crowdPhase in
JSON, and a duration in nanoseconds. The worker then prints a crowdResult.
"""

import json
import math
import os
import random
import sys
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import redlatch

NAME = "crowd"
TTL = 30
POLL_INTERVAL = 0.01

Release = Callable[[], object]
# An Acquire takes a wait in seconds, or None for no limit. It returns None if the wait ends.
Acquire = Callable[[float | None], Release | None]


def connect_redlatch(url: str) -> Acquire:
    locks = redlatch.Client(url)

    def acquire(wait: float | None) -> Release | None:
        try:
            return locks.acquire(NAME, ttl=TTL, wait=wait).release
        except redlatch.LockHeld:
            return None

    return acquire


def connect_redis_py(url: str) -> Acquire:
    import redis

    lock = redis.Redis.from_url(url).lock(NAME, timeout=TTL, sleep=POLL_INTERVAL)
    return lambda wait: lock.release if lock.acquire(blocking_timeout=wait) else None


def open_cursor(url: str) -> Any:
    parts = urlsplit(url)
    common = {"host": parts.hostname, "port": parts.port, "user": parts.username}
    database = parts.path.removeprefix("/")
    if parts.scheme == "mysql":
        import pymysql

        connection = pymysql.connect(**common, database=database, ssl_disabled=True)
        connection.autocommit(True)
        return connection.cursor()
    import psycopg

    connection = psycopg.connect(**common, dbname=database, autocommit=True)
    # pgbouncer makes up the process ID that it reports, and may not support prepared statements.
    if connection.execute("SELECT pg_backend_pid()").fetchone() != (connection.info.backend_pid,):
        connection.prepare_threshold = None
    return connection.cursor()


def connect_lease_table(url: str) -> Acquire:
    cursor = open_cursor(url)
    claim = f"""UPDATE leases SET owner = %s, expires = CURRENT_TIMESTAMP + INTERVAL '{TTL}' SECOND
        WHERE name = %s AND (owner IS NULL OR expires < CURRENT_TIMESTAMP)"""
    clear = "UPDATE leases SET owner = NULL WHERE owner = %s AND name = %s"
    parameters = (os.getpid(), NAME)

    def acquire(wait: float | None) -> Release | None:
        deadline = math.inf if wait is None else time.monotonic() + wait
        while time.monotonic() < deadline:
            cursor.execute(claim, parameters)
            if cursor.rowcount == 1:
                return lambda: cursor.execute(clear, parameters)
            time.sleep(POLL_INTERVAL)
        return None

    return acquire


def connect_advisory_lock(url: str) -> Acquire:
    from psycopg.errors import LockNotAvailable

    cursor = open_cursor(url)

    def acquire(wait: float | None) -> Release | None:
        timeout = "0" if wait is None else f"{wait}s"
        try:
            cursor.execute(
                "SELECT set_config('lock_timeout', %s, true), pg_advisory_lock(1)", [timeout]
            )
        except LockNotAvailable:
            # The server can grant the lock just as the timeout ends the statement.
            cursor.execute("SELECT pg_advisory_unlock_all()")
            return None
        return lambda: cursor.execute("SELECT pg_advisory_unlock(1)")

    return acquire


def connect_get_lock(url: str) -> Acquire:
    cursor = open_cursor(url)

    def acquire(wait: float | None) -> Release | None:
        cursor.execute("SELECT GET_LOCK(%s, %s)", [NAME, 3600 if wait is None else wait])
        if cursor.fetchone()[0] != 1:
            return None
        return lambda: cursor.execute("SELECT RELEASE_LOCK(%s)", [NAME])

    return acquire


CONNECT = {
    "redlatch": connect_redlatch,
    "redis-py": connect_redis_py,
    "lease table": connect_lease_table,
    "pg_advisory_lock": connect_advisory_lock,
    "GET_LOCK": connect_get_lock,
}


def run_phase(acquire: Acquire, phase: dict[str, Any], duration: int) -> dict[str, Any]:
    wait = phase["Wait"] / 1e9 if "Wait" in phase else None
    hold_time = phase["Hold"] / 1e9
    longest_pause = phase["LongestPause"] / 1e9
    calls, holds, errors = 0, [], []
    end = time.monotonic_ns() + duration
    time.sleep(random.uniform(0, longest_pause))  # so that the workers do not start together
    while (requested := time.monotonic_ns()) < end:
        calls += 1
        try:
            if release := acquire(wait):
                hold = {"Requested": requested, "Acquired": time.monotonic_ns()}
                time.sleep(hold_time)
                holds.append(hold | {"Released": time.monotonic_ns()})
                release()
        except redlatch.LockError as error:
            errors.append(f"{type(error).__name__}: {error}")
        time.sleep(random.uniform(0, longest_pause))
    return {"Calls": calls, "Holds": holds, "Errors": errors}


def main() -> None:
    config = json.loads(sys.argv[1])
    libraries = {name: CONNECT[name](config["URL"]) for name in config["Libraries"]}
    libraries["redlatch"](None)()  # starts the agent
    print("{}", flush=True)
    for line in sys.stdin:
        phase, duration = json.loads(line), int(next(sys.stdin))
        print(json.dumps(run_phase(libraries[phase["Library"]], phase, duration)), flush=True)


if __name__ == "__main__":
    main()
