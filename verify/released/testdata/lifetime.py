"""Checks that an agent of any release keeps a value no longer than keep_for allows."""

import logging.handlers
import time

import redlatch

KEEP = 3600
log = logging.handlers.BufferingHandler(capacity=100)
logging.getLogger("redlatch").addHandler(log)
redlatch.configure("mem:")


def fill(name, value, seconds):
    return redlatch.fill(name, lambda: value, keep=KEEP, keep_for=lambda _: seconds, wait=60)


assert fill("whole", "old", KEEP) == "old"
assert fill("whole", "new", KEEP) == "old"

assert fill("none", "old", 0) == "old"
assert fill("none", "new", 0) == "new"
assert not log.buffer

assert fill("half", "old", KEEP / 2) == "old"
was_kept = fill("half", "new", KEEP) == "old"
warned = any("too old for keep_for" in record.getMessage() for record in log.buffer)
assert was_kept != warned

assert fill("short", "old", 0.05) == "old"
time.sleep(0.2)  # a slow machine only makes the value older
assert fill("short", "new", KEEP) == "new"
print("finished")
