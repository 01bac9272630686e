"""The clock for lease deadlines."""

import time

# On macOS, which has no CLOCK_BOOTTIME, CLOCK_MONOTONIC includes suspends. Platforms with neither
# can import the package, and get an error when they start an agent.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", 0))


def now() -> float:
    """Return monotonic seconds that, unlike time.monotonic, advance during a suspend."""
    return time.clock_gettime(_CLOCK)
