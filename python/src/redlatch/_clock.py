"""The clock for lease deadlines, and a sleep. A test that patches module time affects neither."""

import select
import time
from collections.abc import Callable
from functools import partial

# On macOS, which has no CLOCK_BOOTTIME, CLOCK_MONOTONIC includes suspends. Platforms with neither
# can import the package, and get an error when they start an agent.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))

now: Callable[[], float] = partial(getattr(time, "clock_gettime", float), _CLOCK)
"""Return monotonic seconds that, unlike time.monotonic, advance during a suspend."""


def sleep(seconds: float) -> None:
    """Pause the calling thread or greenlet."""
    select.poll().poll(seconds * 1000)
