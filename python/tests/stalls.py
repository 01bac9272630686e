"""Repeats a failed attempt only on evidence of a slow machine, as Go's package servertest does.

An attempt returns a true value if it succeeds. The test's timeout bounds the repetitions.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor


def retry_if_slow(limit, attempt):
    """Require a success. Repeat a failed attempt only if it took at least limit seconds."""
    while True:
        began = time.monotonic()
        if attempt():
            return
        took = time.monotonic() - began
        assert took >= limit, f"the attempt failed after only {took:.3f} s"


def retry_if_stalled(limit, attempt):
    """Like retry_if_slow, for an attempt that always takes long. This process must have stalled."""
    while True:
        done = threading.Event()
        with ThreadPoolExecutor(1) as threads:
            measurement = threads.submit(_longest_stall, time.monotonic(), done)
            try:
                if attempt():
                    return
            finally:
                done.set()
        stall = measurement.result()
        assert stall >= limit, f"the attempt failed, and the longest stall was {stall:.3f} s"


def _longest_stall(began, done):
    interval = 0.02
    longest, last, ended = 0, began, False
    while not ended:
        ended = done.wait(interval)
        now = time.monotonic()
        longest = max(longest, now - last - interval)
        last = now
    return longest
