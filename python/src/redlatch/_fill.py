"""Fills a cache entry without a stampede, with the same records as Go's package flight."""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from ._acquire import acquire
from ._agent import Supervisor
from ._claim import Claim
from ._connection import Transport
from ._errors import AlreadyDone, LockError, LockLost
from ._held import Run


async def fill(
    supervisor: Supervisor, transport: Transport, claim: Claim, load: Callable[[], Awaitable[str]]
) -> str:
    """Return the cached value, or load and store it."""
    try:
        run = Run(await acquire(supervisor, transport, claim))
    except AlreadyDone as done:
        if not done.failed:
            return done.result
        error = LockError(f"{done.by} failed to load {claim.name!r}: {done.result}")
        error.name = claim.name
        raise error from None

    failed = True
    try:
        run._start(transport, on_lost=None)
        run.result = await load()
        failed = False
    finally:
        with suppress(LockLost):  # the lock only avoids duplicate work, so the value is still good
            await run._release(transport, failed)
    return run.result
