"""Tasks, cancellation and event loops."""

import asyncio
import os
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import redlatch
from children import Start
from redlatch._system import _platform
from support import LONG, agent_pid, assert_released, freeze, is_held, kill_agent, lose, until


def test_explicit_calls() -> None:
    async def main() -> None:
        async with redlatch.Client() as client:
            held = await client.acquire_async("x")
            await held.check_async()
            await held.renew_async(60)
            assert (await client.who_async("x")).holders[0].pid == os.getpid()
            await held.release_async()
            assert not (await client.who_async("x")).holders
            assert [await client.mark_async("m", every=LONG) for _ in range(2)] == [True, False]

    asyncio.run(main())


@pytest.mark.unix
def test_5000_waiting_tasks_fit_in_1024_descriptors(start: Start) -> None:
    child = start("""
        import asyncio, resource
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
        client, count = redlatch.Client("mem:"), 0
        async def job():
            global count
            async with client.lock("x", ttl=LONG):
                value = count
                await asyncio.sleep(0)
                count = value + 1
        async def main():
            async with client.lock("x", ttl=LONG) as held:
                jobs = asyncio.gather(*(job() for _ in range(5000)))
                await asyncio.sleep(0)
                await held.check_async()  # sent after all of the requests
                say(count)
            await jobs
            say(count)
        asyncio.run(main())
    """)
    assert child.finish() == ["0", "5000"]


def test_cancellation_at_any_await_leaks_no_lock() -> None:
    async def job() -> None:
        async with redlatch.lock("x", ttl=LONG):
            await asyncio.sleep(0)

    async def main() -> None:
        await job()
        for steps in range(12):
            task = asyncio.create_task(job())
            for _ in range(steps):
                await asyncio.sleep(0)
                redlatch.who("x")  # lets the agent respond
            task.cancel()
            await asyncio.wait([task])
            assert_released("x")

    asyncio.run(main())


@pytest.mark.unix
def test_waits_are_withdrawn_when_the_loop_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main(client: redlatch.Client) -> redlatch.Held:
        held = await client.acquire_async("x", ttl=LONG)  # keeps the loop's connection open
        tasks = [asyncio.create_task(client.acquire_async("x", ttl=LONG)) for _ in range(1000)]
        await asyncio.sleep(0)
        await held.check_async()  # sent after all of the requests
        assert not any(task.done() for task in tasks)

        def resume_and_wait(*args: Any, **kwargs: Any) -> bool:
            os.kill(agent_pid(held), signal.SIGCONT)
            return wait(*args, **kwargs)

        wait = _platform.Socket.wait
        monkeypatch.setattr(_platform.Socket, "wait", resume_and_wait)
        freeze(agent_pid(held))  # so that the cancellations fill the socket
        return held

    with redlatch.Client("mem:") as client:
        held = asyncio.run(main(client))
        until(lambda: not client.who("x").waiters)
        held.release()
        client.acquire("x", wait=120).release()


def test_hold_moves_between_threads_and_loops() -> None:
    held = asyncio.run(redlatch.acquire_async("x"))
    asyncio.run(held.renew_async())
    held.release()
    asyncio.run(redlatch.acquire("x", wait=0).release_async())
    assert not is_held("x")


@pytest.mark.parametrize("cause", [lose, kill_agent])
def test_loss_cancels_the_block(cause: Callable[[redlatch.Held], None]) -> None:
    async def main() -> None:
        notified: list[redlatch.Held] = []
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x", ttl=LONG, on_lost=notified.append) as held:
                cause(held)
                await asyncio.Event().wait()
        assert notified == [held]
        await asyncio.sleep(0)
        assert not any(task.cancelling() for task in asyncio.all_tasks())

    asyncio.run(main())


def test_outer_loss_unwinds_an_inner_block() -> None:
    async def main() -> None:
        async with redlatch.lock("outer") as outer, redlatch.lock("inner"):
            lose(outer)
            await asyncio.Event().wait()

    with pytest.raises(redlatch.LockLost) as raised:
        asyncio.run(main())
    assert raised.value.name == "outer"
    assert not is_held("inner")


def test_reentrancy_is_per_task() -> None:
    async def main() -> None:
        async with redlatch.lock("x") as outer:
            async with redlatch.lock("x", reentrant=True) as inner:
                assert inner.fence == outer.fence
            with pytest.raises(redlatch.LockHeld, match="deadlock"):
                await redlatch.acquire_async("x")
            with pytest.raises(redlatch.LockHeld):
                await asyncio.create_task(redlatch.acquire_async("x", reentrant=True, wait=0))

    asyncio.run(main())


def test_blocking_wait_for_a_task_of_the_same_loop_is_refused() -> None:
    async def block(**options: Any) -> None:
        redlatch.acquire("x", wait=10, **options).release()

    async def main() -> None:
        async with redlatch.lock("x", shared=True):
            await asyncio.create_task(block(shared=True))
            with pytest.raises(redlatch.LockHeld, match="async with"):
                await asyncio.create_task(block())
        with redlatch.lock("x"), pytest.raises(redlatch.LockHeld, match="async with"):
            await asyncio.create_task(block(reentrant=True))
        await block()

    asyncio.run(main())


@pytest.mark.unix
def test_startup_does_not_block_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, binary: str
) -> None:
    wrapper = tmp_path / "slow"
    wrapper.write_text(f'#!/bin/sh\nread _ <"$0.gate"\nexec "{binary}" "$@"\n')
    wrapper.chmod(0o755)
    os.mkfifo(tmp_path / "slow.gate")
    monkeypatch.setenv("REDLATCH_BIN", str(wrapper))

    async def main() -> None:
        first, second = (asyncio.create_task(redlatch.who_async("x")) for _ in range(2))
        await asyncio.sleep(0)
        assert first.cancel()
        (tmp_path / "slow.gate").write_text("\n")
        assert (await second).state == "free"

    asyncio.run(main())


def test_acquire_in_an_async_with_statement_releases_the_lock(name):
    async def main():
        with pytest.raises(TypeError, match="use lock"):
            async with await redlatch.acquire_all_async([name, "other"], ttl=LONG):
                pytest.fail("the block ran")
        assert not (await redlatch.who_async(name)).holders

    asyncio.run(main())
