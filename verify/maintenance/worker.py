"""Hold one lock throughout a row, and keep trying other locks and jobs.

Each line of input requests a check that the store is available. The end of input releases the lock.
The worker reports by appending to files in its directory, as the command's jobs do.
"""

import contextlib
import fcntl
import itertools
import sys
import threading
from collections.abc import Iterator

import redlatch

OWN_LOCK, HELD_LOCK, DONE_JOB, PAUSED_JOB, SLOT = sys.argv[1:]
FREE_LOCKS = [f"python-{i}" for i in range(7)]
INTERVAL = 0.5  # seconds between calls
MARGIN = 3  # seconds in which to stop after a loss


def report(file: str, line: str = "Python") -> None:
    with open(file, "a") as output:
        print(line, file=output)


@contextlib.contextmanager
def witness(name: str) -> Iterator[None]:
    with open(f"{name}.witness", "a") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            report("violations", f"Python was a second holder of {name}")
        yield


def try_lock(name: str) -> None:
    with redlatch.lock(name, wait=0), witness(name):
        pass


def try_done_job() -> None:
    with contextlib.suppress(redlatch.AlreadyDone), redlatch.once(DONE_JOB, slot=SLOT, keep=3600):
        report(f"{DONE_JOB}.runs")


def try_paused_job() -> None:
    with contextlib.suppress(redlatch.Paused), redlatch.lock(PAUSED_JOB, wait=0, pause=True):
        report(f"{PAUSED_JOB}.runs")


def keep_trying(stopped: threading.Event) -> None:
    """Make calls that do not wait, which any event may cause to fail."""
    free = itertools.cycle(FREE_LOCKS)
    calls = itertools.cycle(
        [lambda: try_lock(next(free)), lambda: try_lock(HELD_LOCK), try_done_job, try_paused_job]
    )
    while not stopped.wait(INTERVAL):
        try:
            next(calls)()
        except redlatch.LockHeld, redlatch.Unavailable:
            pass
        except redlatch.LockLost as error:
            report("losses", f"Python: {error}")
        except Exception as error:
            report("violations", f"Python raised {error!r}")


def check_available() -> None:
    try:
        for name in FREE_LOCKS:
            try_lock(f"{name}-check")
    except redlatch.LockError as error:
        report("violations", f"Python did not acquire a free lock: {error!r}")
    report("python.checks")


def hold() -> None:
    work = contextlib.ExitStack()
    try:
        with redlatch.lock(OWN_LOCK, margin=MARGIN, on_lost=lambda _: work.close()), work:
            work.enter_context(witness(OWN_LOCK))
            report(f"{OWN_LOCK}.runs")
            for _ in sys.stdin:
                check_available()
    except redlatch.LockLost as error:
        report("losses", f"Python: {error}")


def main() -> None:
    stopped = threading.Event()
    thread = threading.Thread(target=keep_trying, args=(stopped,), daemon=True)
    thread.start()
    hold()
    stopped.set()
    thread.join()
    for name in FREE_LOCKS:  # a stuck lock keeps the worker from exiting
        redlatch.acquire(name).release()


if __name__ == "__main__":
    main()
