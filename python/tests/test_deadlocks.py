"""A process does not wait for itself without an error, and refuses no wait that can succeed."""

import asyncio
import math
import sys
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

import redlatch
from support import LONG, command, until


def use(name: str = "x", **options: Any) -> None:
    with redlatch.lock(name, **options):
        pass


async def use_async() -> None:
    async with redlatch.lock("x"):
        pass


async def queued() -> None:
    while not (await redlatch.who_async("x")).waiters:
        await asyncio.sleep(0.01)


def test_blocking_wait_behind_a_task_of_the_same_loop_is_refused() -> None:
    async def main() -> None:
        with redlatch.Client() as other, other.lock("x"):
            task = asyncio.create_task(use_async())
            await queued()
            with pytest.raises(redlatch.LockHeld, match="async with"):
                use()
        await task

    asyncio.run(main())


def test_blocking_wait_in_a_loop_callback_is_refused() -> None:
    def callback(done: asyncio.Future[None]) -> None:
        try:
            use()
        except redlatch.LockHeld as error:
            done.set_exception(error)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        async with redlatch.lock("x"):
            loop.call_soon(callback, done := loop.create_future())
            await done

    with pytest.raises(redlatch.LockHeld, match="deadlock"):
        asyncio.run(main())


def test_loop_inside_a_block_is_refused() -> None:
    with redlatch.lock("x"), pytest.raises(redlatch.LockHeld, match="deadlock"):
        asyncio.run(use_async())


async def in_task_group() -> None:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(use_async())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


def sync_to_async(function: Callable[..., object]) -> Any:
    import asgiref.sync

    return asgiref.sync.sync_to_async(function)


async def awaited_later() -> None:
    task = asyncio.create_task(use_async())
    await queued()
    await task


@pytest.mark.parametrize(
    "work",
    [
        lambda: asyncio.create_task(use_async()),
        lambda: asyncio.gather(asyncio.sleep(0), use_async()),
        lambda: asyncio.to_thread(use),
        lambda: asyncio.gather(asyncio.to_thread(use)),
        pytest.param(lambda: sync_to_async(use)(), marks=pytest.mark.unix),
        in_task_group,
        awaited_later,
    ],
)
def test_work_that_the_holder_awaits_is_refused(
    work: Callable[[], Awaitable[object]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redlatch._agent._process.PROBE_INTERVAL", 0.05)
    monkeypatch.setattr("redlatch._agent._process.MAX_PROBES", 10_000)

    async def main() -> None:
        async with redlatch.lock("x"):
            with pytest.raises(redlatch.LockHeld, match="deadlock"):
                await work()
        await use_async()

    asyncio.run(main())


@pytest.mark.parametrize("work", [use_async, lambda: asyncio.to_thread(use)])
def test_background_work_waits_for_the_holder_with_a_warning(
    work: Callable[[], Any], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("redlatch._agent._process.PROBE_INTERVAL", 0.02)
    monkeypatch.setattr("redlatch._agent._process.MAX_PROBES", 10_000)

    async def main() -> None:
        async with redlatch.lock("x"):
            task = asyncio.create_task(work())
            while "started inside" not in caplog.text and not task.done():
                await asyncio.sleep(0.01)
        await task

    asyncio.run(main())
    assert caplog.text.count("started inside") == 1


@pytest.mark.unix
def test_task_reenters_after_sync_to_async_used_another_lock() -> None:
    async def main() -> None:
        async with redlatch.lock("x") as outer:
            await sync_to_async(use)("audit")
            async with redlatch.lock("x", reentrant=True, wait=0) as inner:
                assert inner.fence == outer.fence

    asyncio.run(main())


@pytest.mark.parametrize("limit", [{"wait": LONG}, {"wait": math.inf}, {"max_attempts": 10_000}])
def test_dispatcher_waits_for_a_slot_that_a_worker_releases(limit: dict[str, Any]) -> None:
    first, second = (redlatch.acquire("x", slots=2) for _ in range(2))
    with pytest.raises(redlatch.LockHeld, match="pass wait") as raised:
        redlatch.acquire("x", slots=2)
    assert "reentrant" not in str(raised.value)

    def work() -> None:
        until(lambda: redlatch.who("x").waiters)
        first.release()

    pool = ThreadPoolExecutor()
    pool.submit(work)
    pool.shutdown(wait=False)
    assert redlatch.acquire("x", slots=2, **limit).fence > second.fence


def test_earlier_reentrant_block_does_not_prevent_a_wait() -> None:
    with ThreadPoolExecutor() as pool:
        first = redlatch.acquire("x")
        use(reentrant=True)
        done = threading.Event()

        def work() -> None:
            until(lambda: redlatch.who("x").waiters or done.is_set())
            first.release()

        pool.submit(work)
        try:
            use(wait=LONG)
        finally:
            done.set()


def test_wait_for_an_own_hold_that_expires_is_allowed() -> None:
    first = redlatch.acquire("x", ttl=1, auto_renew=False)
    assert redlatch.acquire("x").fence > first.fence


def test_nested_read_lock_is_refused_only_behind_a_writer() -> None:
    with ThreadPoolExecutor() as pool, redlatch.lock("x", shared=True):
        use(shared=True)
        pool.submit(use)
        until(lambda: redlatch.who("x").waiters)
        with pytest.raises(redlatch.LockHeld, match="deadlock"):
            use(shared=True)


def test_lock_of_an_enclosing_run_is_refused(tmp_path) -> None:
    source = f"""if True:
        import redlatch
        redlatch.Client({f"file:{tmp_path}/other"!r}).acquire("x").release()
        try:
            redlatch.acquire("x", reentrant=True)
        except redlatch.LockHeld as error:
            print(error)
    """
    assert "enclosing redlatch run" in command("run", "x", "--", sys.executable, "-c", source)


def test_ended_run_does_not_prevent_a_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    env = "import os; print(*(f'{k}={v}' for k, v in os.environ.items()), sep=chr(10))"
    for line in command("run", "x", "--", sys.executable, "-Xutf8", "-c", env).splitlines():
        if line.startswith("REDLATCH_"):
            monkeypatch.setenv(*line.split("=", 1))
    with ThreadPoolExecutor() as pool, redlatch.lock("x"):
        waiter = pool.submit(use)
        until(lambda: redlatch.who("x").waiters or waiter.done())
    assert waiter.exception() is None
