"""The public operations."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from . import _options, _protocol, _validate
from ._acquire import acquire
from ._agent import Supervisor
from ._blocking import BlockingConnection, run
from ._claim import Claim, Duration
from ._connection import Transport
from ._fill import fill
from ._held import Held
from ._lock import Lock, Once
from ._options import FillOptions, LockOptions, OnceOptions, Window
from ._protocol import Message
from ._settings import Settings
from ._status import Status
from ._transport import multiplexed

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client:
    """Acquires locks in one store. Threads, event loops and forked processes can share it.

    The first call in each process starts an agent, so create one client and keep it.

    Args:
        url: The store. The default comes from REDLATCH_URL or the command's configuration.
        namespace: Prefixes every name with "namespace/".
        gaps: On Redis, leaves gaps between holders for polling clients such as redis-py's Lock.
    """

    def __init__(
        self, url: str | None = None, *, namespace: str | None = None, gaps: bool = False
    ) -> None:
        self._supervisor = Supervisor(Settings(url, namespace, gaps))
        del url  # a traceback may show local variables
        self._supervisor.settings.validate()

    def __repr__(self) -> str:
        return f"<redlatch.Client namespace={self._supervisor.settings.namespace!r}>"

    def lock(self, name: str, **options: Unpack[LockOptions]) -> Lock:
        """Hold a lock during a with or async with statement, or during each call of a function.

        If the lock is lost, async with cancels its task. A synchronous block keeps running unless
        on_lost stops it. Both log a warning immediately and raise LockLost on exit.

        Durations are seconds or timedeltas. The configuration can change the defaults.

        Args:
            name: The lock. In a decorator, a template such as "orders/{order_id}".
            ttl: The lease, which is renewed automatically. The default is 30 seconds.
            wait: The longest wait; 0 tries once. The default is no limit.
            max_attempts: Limits the wait to this many attempts, 250 ms apart.
            max_hold: The lock is lost after this time, even if the holder hangs.
            margin: Reports a loss this long before the lease expires.
            shared: Acquires a read lock.
            slots: Acquires one slot of a semaphore of this size.
            reentrant: Shares the lock if this thread or task already holds it.
            note: Text that `redlatch who` shows.
            auto_renew: If false, only Held.renew extends the lease.
            on_lost: A function that receives the Held, "interrupt" or "kill".
            pause: Obeys `redlatch pause`.
            history: Records the run for `redlatch history`.
            expect: How often the job must succeed. It implies history.

        Raises:
            LockHeld: The wait ended, or the caller already holds the lock.
            LockLost: The lock was lost during the block.
            Paused: An operator paused the job.
            Unavailable: The store or the agent did not respond.
        """
        return Lock(self._supervisor, _options.lock(name, options))

    def acquire(self, name: str, **options: Unpack[LockOptions]) -> Held:
        """Acquire a lock until Held.release or the end of the process. See lock for the options."""
        return run(self._acquire(BlockingConnection, _options.acquire(name, options)))

    async def acquire_async(self, name: str, **options: Unpack[LockOptions]) -> Held:
        """The asynchronous form of acquire. Unlike async with, it cancels no task on loss."""
        return await self._acquire(multiplexed(), _options.acquire(name, options))

    def once(self, name: str, **options: Unpack[OnceOptions]) -> Once:
        """Run a block or function successfully at most once per window, across all hosts.

        A run that raises an exception does not count. A block can store text in Run.result, and a
        decorated function's return value is stored as is if it is a str, and otherwise as JSON.

        It also accepts lock's ttl, max_hold, margin, note, on_lost, pause, history and expect.

        Args:
            name: The job. In a decorator, a template such as "welcome/{user_id}".
            per: A calendar window: "hour", "day", "week" or "month".
            tz: The time zone of per. The default is UTC.
            every: A window of this length from the start of a successful run.
            slot: A window with this key, such as a date. In a decorator, it is a template too.
            keep: How long a slot is remembered. The default is 30 days.
            wait: How long to wait for a run in progress. The default is 0.

        Raises:
            AlreadyDone: The job already ran. The exception has the stored result.
            LockHeld: The job is running elsewhere.
        """
        return Once(self._supervisor, _options.once(name, options))

    def mark(self, name: str, **window: Unpack[Window]) -> bool:
        """Mark name as done in a window (see once), and report whether this call was the first.

        The mark remains even if the work that follows fails. Use once to allow a retry.
        """
        response = run(self._call(BlockingConnection, "mark", name, _options.window(window)))
        return bool(response.get("first"))

    async def mark_async(self, name: str, **window: Unpack[Window]) -> bool:
        """The asynchronous form of mark."""
        response = await self._call(multiplexed(), "mark", name, _options.window(window))
        return bool(response.get("first"))

    def fill(
        self, name: str, load: Callable[[], str], *, keep: Duration, **options: Unpack[FillOptions]
    ) -> str:
        """Return a cached value. On a miss, one caller runs load and the others wait for it.

        The value is up to 2,048 bytes of text, cached in the store for keep. If load raises an
        exception, the next waiter tries. It accepts lock's ttl, wait, max_hold and note.
        """

        async def call_load() -> str:
            return load()

        claim = _options.fill(name, load, keep, options)
        return run(fill(self._supervisor, BlockingConnection, claim, call_load))

    async def fill_async(
        self,
        name: str,
        load: Callable[[], Awaitable[str]],
        *,
        keep: Duration,
        **options: Unpack[FillOptions],
    ) -> str:
        """The asynchronous form of fill."""
        claim = _options.fill(name, load, keep, options)
        return await fill(self._supervisor, multiplexed(), claim, load)

    def who(self, name: str) -> Status:
        """Return the holders and waiters of a lock."""
        return _protocol.status(run(self._call(BlockingConnection, "who", name, {}))["status"])

    async def who_async(self, name: str) -> Status:
        """The asynchronous form of who."""
        return _protocol.status((await self._call(multiplexed(), "who", name, {}))["status"])

    def close(self) -> None:
        """Cancel all waits, release all locks and wait for the agent to exit.

        Blocks that are still running lose their locks. A later call starts a new agent, which reads
        the configuration again. Closing is optional: the agent exits with this process.
        """
        run(self._supervisor.close(BlockingConnection))

    async def close_async(self) -> None:
        """The asynchronous form of close."""
        await self._supervisor.close(multiplexed())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close_async()

    async def _acquire(self, transport: Transport, claim: Claim) -> Held:
        held = Held(await acquire(self._supervisor, transport, claim))
        held._start(transport, claim.on_lost)
        return held

    async def _call(self, transport: Transport, op: str, name: str, fields: Message) -> Message:
        request = _protocol.request(op, name=_validate.name("name", name), **fields)
        agent = await self._supervisor.agent(transport)
        return _protocol.unwrap(await agent.call(transport, request), name)
