"""Endless work whose lock expires, for the frameworks of test_interrupted_frameworks.py."""

import os
import time
import uuid

import redlatch


def lock():
    return redlatch.lock(uuid.uuid4().hex, max_hold=0.3)


def work():
    while True:
        time.sleep(0.01)


def job():
    """Return the ID of the process after the loss has stopped the work."""
    try:
        with lock():
            work()
    except redlatch.LockLost:
        return f"lost in {os.getpid()}"


def outlast(held):
    """Work outside a block until its lock has been lost for a while."""
    while held.remaining:
        time.sleep(0.01)
    for _ in range(30):
        time.sleep(0.01)
