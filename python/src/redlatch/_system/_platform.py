"""Selects the code that depends on the operating system. Module _unix documents the interface."""

import sys

if sys.platform == "win32":
    from . import _windows as system
else:
    from . import _unix as system

Child = system.Child
Socket = system.Socket
SEND_FLAGS = system.SEND_FLAGS
socket_pair = system.socket_pair

# A test that patches module time affects neither the clock nor the sleep.
now = system.now
"""Return monotonic seconds that, unlike time.monotonic, advance during a suspend."""

sleep = system.sleep
"""Pause the calling thread or greenlet."""

BLOCKABLE_SIGNALS = system.BLOCKABLE_SIGNALS
block_signals = system.block_signals
unblock_signals = system.unblock_signals
set_signal_mask = system.set_signal_mask
INTERRUPT_SIGNAL = system.INTERRUPT_SIGNAL
kill_self = system.kill_self
