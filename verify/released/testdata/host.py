"""Usage: host.py DIRECTORY CACHE_URL LABEL. A worker that runs until its input is closed.

It uses a lock, an election, a job and a cached value, and appends what happens to the directory's
ledger. The work of round N is due when the directory has a file named N.
"""

import itertools
import os
import sys
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import redis

import redlatch

directory, cache_url, label = sys.argv[1:]
ledger = os.open(Path(directory, "ledger"), os.O_WRONLY | os.O_APPEND)
stopping = threading.Event()


def record(verb: str, subject: str, fence: int = 0) -> None:
    os.write(ledger, f"{label} {verb} {subject} {fence}\n".encode())


def work(held: redlatch.Held) -> None:
    record("enter", held.name, held.fence)
    stopping.wait(0.02)  # the work
    record("leave", held.name)


def update_orders() -> None:
    while not stopping.is_set():
        with redlatch.lock("orders", wait=60) as held:
            work(held)


def campaign() -> None:
    while not stopping.is_set():
        redlatch.elect("leader", work)


@redlatch.cached("prices/{number}", keep=3600, stale=3600, cache=redis.Redis.from_url(cache_url))
def price(number: int) -> int:
    record("run", f"prices/{number}")
    return number


def run_rounds() -> None:
    """Begin with the first round, so that a restarted worker reads all earlier records."""
    for number in itertools.count():
        while not Path(directory, str(number)).exists():
            if stopping.wait(0.01):
                return
        job = redlatch.once("invoices", slot=str(number), keep=3600, wait=60, history=True)
        with suppress(redlatch.AlreadyDone), job:
            record("run", f"invoices/{number}")
        record("done", f"invoices/{number}")
        assert price(number) == number
        record("done", f"prices/{number}")


def exit_on_failure(activity: Callable[[], None]) -> None:
    try:
        activity()
    except BaseException:
        traceback.print_exc()
        os._exit(1)


activities = update_orders, campaign, run_rounds
threads = [threading.Thread(target=exit_on_failure, args=[each]) for each in activities]
for thread in threads:
    thread.start()
sys.stdin.read()
stopping.set()
for thread in threads:
    thread.join()
