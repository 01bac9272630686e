"""Lock options and decorators."""

import asyncio
import contextlib
import contextvars
import inspect
import os
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

import redlatch
from children import Start
from support import LONG, is_held


@pytest.mark.parametrize("limit", [{"wait": 0}, {"max_attempts": 1}])
def test_lock_held_names_the_holder(limit: dict[str, Any]) -> None:
    with redlatch.lock("x", note="migrating", ttl=timedelta(minutes=5)), redlatch.Client() as rival:
        with pytest.raises(redlatch.LockHeld, match=str(os.getpid())) as raised:
            rival.acquire("x", **limit)
        (holder,) = rival.who("x").holders
    assert raised.value.holder
    assert raised.value.holder.pid == holder.pid == os.getpid()
    assert raised.value.holder.note == holder.note == "migrating"
    assert holder.since and holder.since.tzinfo


@pytest.mark.parametrize("default_store", ["redis"], indirect=True)
def test_lock_held_says_how_long_the_lease_remains() -> None:
    with redlatch.lock("x", ttl=LONG), pytest.raises(redlatch.LockHeld) as raised:
        redlatch.acquire("x", wait=0)
    assert raised.value.remaining and LONG / 2 < raised.value.remaining <= LONG


def test_threads_take_turns_with_increasing_fences() -> None:
    fences = []

    def job(_: int) -> None:
        with redlatch.lock("x") as held:
            fences.append(held.fence)
            held.check()
            assert fences[-1] == held.fence

    with ThreadPoolExecutor(20) as pool:
        list(pool.map(job, range(100)))
    assert fences == sorted(set(fences))


def test_shared_locks_exclude_only_writers() -> None:
    with redlatch.lock("x", shared=True), redlatch.lock("x", shared=True, wait=0):
        assert len(redlatch.who("x").holders) == 2
        with pytest.raises(redlatch.LockHeld):
            redlatch.acquire("x", wait=0)


@pytest.mark.parametrize("wait", [0, None])
def test_slots_limit_the_holders(wait: int | None) -> None:
    with redlatch.lock("x", slots=2), redlatch.lock("x", slots=2), pytest.raises(redlatch.LockHeld):
        redlatch.acquire("x", slots=2, wait=wait)


def test_reentrant_lock_is_held_until_the_last_release() -> None:
    outer, inner = redlatch.acquire("x"), redlatch.acquire("x", reentrant=True)
    outer.release()
    outer.release()
    assert is_held("x")
    inner.release()
    assert not is_held("x")
    with pytest.raises(redlatch.LockLost, match="released"):
        inner.check()


def test_reentrant_lock_cannot_upgrade() -> None:
    with redlatch.lock("x", shared=True), pytest.raises(ValueError, match="shared"):
        redlatch.acquire("x", reentrant=True)


def test_reentrant_lock_cannot_take_more_slots() -> None:
    with redlatch.lock("x", slots=3, weight=2) as outer:
        with pytest.raises(ValueError, match="weight"):
            redlatch.acquire("x", slots=3, weight=3, reentrant=True)
        with redlatch.lock("x", slots=3, reentrant=True) as inner:
            assert inner.fence == outer.fence


def test_reentrant_lock_is_compared_with_the_configured_hold():
    config = "[locks.reader]\nshared = true\n[locks.semaphore]\nslots = 3\nweight = 2\n"
    Path(os.environ["REDLATCH_CONFIG"]).write_text(config)
    with redlatch.lock("reader"), redlatch.lock("semaphore"):
        redlatch.acquire("reader", reentrant=True).release()
        with pytest.raises(ValueError, match="shared"):
            redlatch.acquire("reader", shared=False, reentrant=True)
        redlatch.acquire("semaphore", weight=2, reentrant=True).release()
        with pytest.raises(ValueError, match="weight"):
            redlatch.acquire("semaphore", weight=3, reentrant=True)


def test_pool_thread_does_not_reenter_another_requests_lock() -> None:
    held = contextvars.Context().run(redlatch.acquire, "x")
    with pytest.raises(redlatch.LockHeld):
        contextvars.Context().run(redlatch.acquire, "x", reentrant=True, wait=0)
    held.release()


def test_decorator_formats_the_name_and_keeps_the_signature() -> None:
    def ship(order: complex, *, region: str = "eu") -> bool:
        return is_held("eu/7/{x}")

    locked = redlatch.lock("{region}/{order.real}/{{x}}")(ship)
    assert [locked(7), locked(order=7), locked(7, region="us")] == [True, True, False]
    assert (locked.__name__, inspect.signature(locked)) == ("ship", inspect.signature(ship))
    with pytest.raises(ValueError, match="begins or ends"):
        locked(7, region="")


def test_decorator_holds_the_lock_while_a_coroutine_runs() -> None:
    @redlatch.lock("orders/{order}")
    async def ship(order: int) -> bool:
        await asyncio.sleep(0)
        return is_held("orders/7")

    assert inspect.iscoroutinefunction(ship)
    assert asyncio.run(ship(7))
    assert not is_held("orders/7")


def test_decorator_rejects_work_that_would_run_unlocked() -> None:
    def generator() -> Iterator[None]:
        yield

    async def async_generator() -> AsyncIterator[None]:
        yield

    for function in generator, async_generator, contextlib.contextmanager(generator):
        with pytest.raises(TypeError, match="generator"):
            redlatch.lock("x")(function)
    with pytest.raises(TypeError, match="coroutine"):
        redlatch.lock("x")(lambda: asyncio.sleep(0))()


@pytest.mark.parametrize("template", ["{missing}", "{}", "{0}"])
def test_decorator_rejects_unknown_fields(template: str) -> None:
    with pytest.raises(ValueError, match="not a parameter"):
        redlatch.lock(template)(lambda order: None)


def test_decorator_does_not_evaluate_annotations(start: Start) -> None:
    child = start("""
        class Order:
            id = 7

            @redlatch.lock("orders/{other.id}")
            def merge(self, other: Order):
                say(is_held("orders/7"))

        Order().merge(Order())
    """)
    assert child.finish() == ["True"]


def test_acquire_in_a_with_statement_releases_the_lock(name):
    with pytest.raises(TypeError, match="use lock"), redlatch.acquire(name, ttl=LONG):
        pytest.fail("the block ran")
    assert not is_held(name)
