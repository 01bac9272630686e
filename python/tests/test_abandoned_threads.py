"""The warning for a cancellation that releases a lock while a thread continues."""

import asyncio
import sys
import threading
from contextlib import suppress
from dataclasses import dataclass
from importlib.metadata import version

import pytest

import redlatch
from support import LONG, lose

WARNING = "thread may still be running"


def in_asgiref(function):
    from asgiref.sync import sync_to_async

    return sync_to_async(function, thread_sensitive=False)()


def in_anyio(function):
    from starlette.concurrency import run_in_threadpool

    return run_in_threadpool(function)


def in_gather(function):
    return asyncio.gather(asyncio.to_thread(function))


async def cancel_during_thread(view, abandons=True):
    """Cancel a view while the function that it receives is running in a thread.

    If the view abandons the thread, the function returns only after the view has ended.
    """

    def work():
        loop.call_soon_threadsafe(task.cancel)
        if abandons:
            finish.wait()

    loop, finish = asyncio.get_running_loop(), threading.Event()
    task = asyncio.create_task(view(work))
    try:
        await asyncio.wait([task])
    finally:
        finish.set()  # otherwise the thread would outlast the test's timeout
    assert task.cancelled()


@pytest.mark.parametrize(
    "in_thread",
    [
        asyncio.to_thread,
        # Before Python 3.11, gather drops the traceback of its task's cancellation.
        *([in_gather] if sys.version_info >= (3, 11) else []),
        pytest.param(in_asgiref, marks=pytest.mark.unix),
    ],
)
def test_cancellation_during_a_thread_warns_once(in_thread, caplog):
    @redlatch.lock("orders/{order_id}")
    async def pay(order_id, work):
        await in_thread(work)

    asyncio.run(cancel_during_thread(lambda work: pay(1, work)))
    asyncio.run(cancel_during_thread(lambda work: pay(2, work)))
    [warning] = caplog.messages
    assert WARNING in warning and "'orders/1'" in warning


@pytest.mark.unix
def test_cancellation_in_anyio_warns_only_if_it_abandons_the_thread(caplog):
    @redlatch.lock("x")
    async def pay(work):
        await in_anyio(work)

    # Since version 4.17, anyio delays the cancellation until the thread's function returns.
    abandons = [int(part) for part in version("anyio").split(".")[:2]] < [4, 17]
    asyncio.run(cancel_during_thread(pay, abandons))
    assert (WARNING in caplog.text) == abandons


def test_timeout_inside_the_block_warns(caplog):
    async def main():
        with pytest.raises(asyncio.TimeoutError):
            async with redlatch.once("x", every=LONG):
                await asyncio.wait_for(asyncio.to_thread(finish.wait), 0.05)
        finish.set()

    finish = threading.Event()
    asyncio.run(main())
    assert WARNING in caplog.text


def test_lock_inside_the_thread_does_not_warn(caplog):
    asyncio.run(cancel_during_thread(lambda work: asyncio.to_thread(redlatch.lock("x")(work))))
    assert not caplog.text


@pytest.mark.parametrize("error", [KeyError, TimeoutError])
def test_thread_that_has_ended_does_not_warn(error, caplog):
    def fail():
        raise error

    async def main():
        with pytest.raises((error, asyncio.TimeoutError)):
            async with redlatch.lock("x"):
                await asyncio.to_thread(fail)

    asyncio.run(main())
    assert not caplog.text


def test_cancellation_after_a_thread_does_not_warn(caplog):
    async def main():
        with suppress(asyncio.CancelledError):
            async with redlatch.lock("x"):
                await asyncio.to_thread(str)
                asyncio.current_task().cancel()
                await asyncio.sleep(LONG)

    asyncio.run(main())
    assert not caplog.text


def test_loss_is_not_reported_as_a_release(caplog):
    async def main():
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x") as held:
                lose(held)
                await asyncio.to_thread(finish.wait)
        finish.set()

    finish = threading.Event()
    asyncio.run(main())
    assert WARNING not in caplog.text


def test_unhashable_timeout_reaches_the_caller():
    @dataclass
    class SlowServiceError(asyncio.TimeoutError):
        service: str

    async def main():
        with pytest.raises(SlowServiceError):
            async with redlatch.lock("x"):
                raise SlowServiceError("payments")
        assert (await redlatch.who_async("x")).state == "free"

    asyncio.run(main())


def test_block_that_releases_nothing_does_not_warn(caplog):
    async def released_early(work):
        async with redlatch.lock("x") as held:
            await held.release_async()
            await asyncio.to_thread(work)

    async def reentered(work):
        async with redlatch.lock("x", reentrant=True):
            with suppress(asyncio.CancelledError):
                async with redlatch.lock("x", reentrant=True):
                    await asyncio.to_thread(work)
        raise asyncio.CancelledError

    asyncio.run(cancel_during_thread(released_early))
    asyncio.run(cancel_during_thread(reentered))
    assert not caplog.text
