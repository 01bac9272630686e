"""Distributed locks on Redis, PostgreSQL, etcd, ZooKeeper or local files.

    with redlatch.lock("orders/42", wait=10) as held:
        save(order, fence=held.fence)

The locks are the same as those of the Go library and the redlatch command. A child process,
`redlatch agent`, queues and renews them, so renewal continues while Python is busy.

The functions of this module use a default Client, which reads REDLATCH_URL and the command's
configuration on first use.
"""

from ._client import Client
from ._errors import (
    AlreadyDone,
    LocalStoreWarning,
    LockError,
    LockHeld,
    LockLost,
    Paused,
    Unavailable,
)
from ._held import Held, Run
from ._lock import Lock, Once
from ._status import Holder, Status

__all__ = [
    "AlreadyDone",
    "Client",
    "Held",
    "Holder",
    "LocalStoreWarning",
    "Lock",
    "LockError",
    "LockHeld",
    "LockLost",
    "Once",
    "Paused",
    "Run",
    "Status",
    "Unavailable",
    "acquire",
    "acquire_async",
    "close",
    "close_async",
    "fill",
    "fill_async",
    "lock",
    "mark",
    "mark_async",
    "once",
    "who",
    "who_async",
]

_default = Client()

acquire = _default.acquire
acquire_async = _default.acquire_async
close = _default.close
close_async = _default.close_async
fill = _default.fill
fill_async = _default.fill_async
lock = _default.lock
mark = _default.mark
mark_async = _default.mark_async
once = _default.once
who = _default.who
who_async = _default.who_async

# Tracebacks and pickles name the public module, so the private ones are free to change.
for _error in (LockError, *LockError.__subclasses__()):
    _error.__module__ = __name__
