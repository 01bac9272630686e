"""A canceled task keeps its lock until its call in a thread returns."""

import asyncio
import threading
from contextlib import suppress
from dataclasses import dataclass

import pytest

import redlatch
from support import LONG, assert_released, is_held, lose, until


def in_asgiref(function):
    from asgiref.sync import sync_to_async

    return sync_to_async(function, thread_sensitive=False)()


def in_asgiref_shared_thread(function):
    from asgiref.sync import sync_to_async

    return sync_to_async(function)()


def in_anyio(function):
    from anyio.to_thread import run_sync

    return run_sync(function, abandon_on_cancel=True)


def in_gather(function):
    return asyncio.gather(asyncio.to_thread(function))


def in_wait_for(function):
    return asyncio.wait_for(asyncio.to_thread(function), LONG)


class Work:
    """A function for a thread, which cancels a task and returns only when the test lets it."""

    def __init__(self):
        self.finish = threading.Event()

    def __call__(self):
        self._task.get_loop().call_soon_threadsafe(self._task.cancel)
        self.finish.wait()

    async def cancel(self, coroutine):
        """Run a coroutine that calls this function, until it has been canceled."""
        self._task = asyncio.create_task(coroutine)
        await asyncio.wait([self._task])
        assert self._task.cancelled()


@pytest.fixture
def work():
    return Work()


def run(main, work):
    async def finish_afterward():
        try:
            await main()
        finally:
            work.finish.set()  # asyncio.run waits for the thread

    asyncio.run(finish_afterward())


@pytest.mark.parametrize(
    "in_thread",
    [
        asyncio.to_thread,
        in_wait_for,
        in_gather,
        pytest.param(in_asgiref, marks=pytest.mark.unix),
        pytest.param(in_asgiref_shared_thread, marks=pytest.mark.unix),
        pytest.param(in_anyio, marks=pytest.mark.unix),
    ],
)
def test_canceled_task_releases_when_its_thread_returns(in_thread, work, caplog):
    @redlatch.lock("x", ttl=LONG)
    async def pay():
        await in_thread(work)

    async def main():
        await work.cancel(pay())
        with pytest.raises(redlatch.LockHeld):
            await redlatch.acquire_async("x", wait=0.05)

    run(main, work)
    assert_released("x")
    assert not caplog.text


def test_synchronous_block_in_a_canceled_task_releases_when_its_thread_returns(work, caplog):
    async def pay():
        with redlatch.lock("x", ttl=LONG):
            await asyncio.to_thread(work)

    async def main():
        await work.cancel(pay())
        with pytest.raises(redlatch.LockHeld):
            await redlatch.acquire_async("x", wait=0.05)

    run(main, work)
    assert_released("x")
    assert not caplog.text


@pytest.mark.parametrize("reentrant", [False, True])
def test_task_can_wait_for_the_lock_that_it_left_to_a_thread(reentrant, work):
    async def attempt():
        with suppress(asyncio.CancelledError):
            async with redlatch.lock("x", ttl=LONG) as first:
                await asyncio.to_thread(work)
        threading.Thread(target=finish_for_waiter).start()
        async with redlatch.lock("x", reentrant=reentrant) as second:
            assert work.finish.is_set() and second.fence > first.fence
        raise asyncio.CancelledError

    def finish_for_waiter():
        until(lambda: redlatch.who("x").waiters or work.finish.is_set())
        work.finish.set()

    run(lambda: work.cancel(attempt()), work)


def test_job_fails_after_its_thread_even_if_the_cancellation_is_converted(work):
    async def job():
        with suppress(KeyError):
            async with redlatch.once("x", every=LONG, ttl=LONG):
                try:
                    await asyncio.to_thread(work)
                except asyncio.CancelledError:
                    raise KeyError from None
        with pytest.raises(redlatch.LockHeld):
            await redlatch.acquire_async("x", wait=0.05)
        raise asyncio.CancelledError

    run(lambda: work.cancel(job()), work)
    with redlatch.once("x", every=LONG, wait=120):
        assert work.finish.is_set()


def test_thread_from_before_the_block_does_not_keep_the_lock(work):
    async def view():
        try:
            await asyncio.to_thread(work)
        except asyncio.CancelledError:
            async with redlatch.lock("x", ttl=LONG):
                raise

    async def main():
        await work.cancel(view())
        assert not is_held("x")

    run(main, work)


def test_reentered_lock_outlasts_its_outer_block(work):
    async def view():
        async with redlatch.lock("x", ttl=LONG):
            with suppress(asyncio.CancelledError):
                async with redlatch.lock("x", reentrant=True):
                    await asyncio.to_thread(work)
        assert is_held("x")
        raise asyncio.CancelledError

    run(lambda: work.cancel(view()), work)
    assert_released("x")


@pytest.mark.parametrize("error", [KeyError, TimeoutError])
def test_failed_call_releases_at_once(error):
    def fail():
        raise error

    async def main():
        with pytest.raises((error, asyncio.TimeoutError)):
            async with redlatch.lock("x"):
                await asyncio.to_thread(fail)
        assert not is_held("x")

    asyncio.run(main())


def test_cancellation_after_a_thread_releases_at_once():
    async def main():
        with suppress(asyncio.CancelledError):
            async with redlatch.lock("x"):
                await asyncio.to_thread(str)
                asyncio.current_task().cancel()
                await asyncio.sleep(LONG)
        assert not is_held("x")

    asyncio.run(main())


def test_loss_is_raised_while_the_thread_runs(work):
    async def main():
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x") as held:
                lose(held)
                await asyncio.to_thread(work.finish.wait)

    run(main, work)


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
