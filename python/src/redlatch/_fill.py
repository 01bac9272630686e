"""Fills a cache entry without a stampede, with the same records as Go's package flight."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

from . import _clock, _protocol, _validate
from ._acquire import acquire
from ._agent import Supervisor
from ._blocking import BlockingConnection
from ._cache import Cache, Entry, Stored
from ._claim import Claim
from ._connection import Transport
from ._errors import AlreadyDone, LockError, LockLost
from ._held import Run

Load = Callable[[], Awaitable[Any]]

_LOCK_SUFFIX = "@fill"
_NOTIFY_MS = 5000  # how long the lock store announces a load to its waiters


async def fill(
    supervisor: Supervisor, transport: Transport, claim: Claim, load: Load, cache: Cache | None
) -> Any:
    """Return the cached value, or load and store it."""
    if cache is None:
        return await _fill_store(supervisor, transport, claim, lambda _: load())

    started = _clock.now()
    keep = claim.fields["after_ms"] / 1000
    lock = _validate.name("name", claim.name + _LOCK_SUFFIX)
    entry = await _entry(supervisor, transport, claim.name, cache)
    stored: Stored | None

    async def load_into_cache(run: Run) -> str:
        nonlocal stored
        stored = await entry.read()
        if stored is None:
            version = await entry.begin(keep)
            check = partial(run._hold.check, transport)
            stored = await entry.store(version, await load(), keep, check)
        return stored.version

    announced = None
    while (stored := await entry.read()) is None:
        if announced is not None:  # that value has been evicted or forgotten since
            await supervisor.call(transport, "forget", lock, value=announced)
        fields = {**claim.fields, "after_ms": _NOTIFY_MS}
        if (wait := fields["wait_ms"]) != _protocol.FOREVER:
            fields["wait_ms"] = max(wait - int((_clock.now() - started) * 1000), 0)
        attempt = claim._replace(name=lock, fields=fields)
        announced = await _fill_store(supervisor, transport, attempt, load_into_cache)
        if stored is not None:
            break
    return stored.value


async def forget(
    supervisor: Supervisor, transport: Transport, claim: Claim, cache: Cache | None
) -> None:
    """Invalidate the cached value, and that of any load in flight."""
    if cache is not None:
        await (await _entry(supervisor, transport, claim.name, cache)).forget()
        return
    try:
        run = Run(await acquire(supervisor, transport, claim))  # waits for a load in flight
    except AlreadyDone:
        await supervisor.call(transport, "forget", claim.name)
        return
    run._start(transport, on_lost=None)
    with suppress(LockLost):
        await run._release(transport, failed=True)


async def _entry(supervisor: Supervisor, transport: Transport, name: str, cache: Cache) -> Entry:
    for method in "get", "set":
        if not callable(getattr(cache, method, None)):
            raise TypeError(f"cache must have get and set, but a {type(cache).__name__} does not")
    settings = supervisor.settings
    namespace = settings.namespace or settings.configured_namespace
    if namespace is None:  # only the agent reads the configuration
        hello = (await supervisor.agent(transport)).process.hello or {}
        namespace = settings.configured_namespace = hello.get("namespace", "")
    key = f"{namespace}/{name}" if namespace else name
    return Entry(cache, key, blocking=transport is BlockingConnection)


async def _fill_store(
    supervisor: Supervisor,
    transport: Transport,
    claim: Claim,
    load: Callable[[Run], Awaitable[Any]],
) -> str:
    """Return the text that the lock store has, or load and store it."""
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
        value: str = await load(run)
        try:
            run.result = value
        except (TypeError, ValueError) as invalid:
            raise type(invalid)(f"{invalid}; for any size or type, pass cache=") from None
        failed = False
    finally:
        with suppress(LockLost):  # the lock only avoids duplicate work, so the value is still good
            await run._release(transport, failed)
    return value
