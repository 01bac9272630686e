"""The operating system: the clock, signals, threads, sockets and the agent's child process.

Other groups use _platform, whose interface module _unix documents. Nothing here knows about locks.
"""

import sys

if sys.platform == "win32":
    from . import _windows as _platform
else:
    from . import _unix as _platform

__all__ = ["_platform"]
