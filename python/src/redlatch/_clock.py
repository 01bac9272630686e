"""The clock for lease deadlines, and a sleep. A test that patches module time affects neither."""

from . import _platform

now = _platform.now
"""Return monotonic seconds that, unlike time.monotonic, advance during a suspend."""

sleep = _platform.sleep
"""Pause the calling thread or greenlet."""
