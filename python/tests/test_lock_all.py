"""lock_all and acquire_all."""

import asyncio
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
import shop
from support import LONG, WINDOWS, assert_released, command, is_held


def test_opposite_orders_do_not_deadlock(monkeypatch, tmp_path):
    def transfer(client, names):
        with client.lock_all(names) as held:
            for name in set(names):
                shop.update_order(name, held.fences[name])

    monkeypatch.chdir(tmp_path)
    with redlatch.Client() as other, ThreadPoolExecutor(4) as pool:
        transfers = [(redlatch, ["a", "b"]), (other, ["b", "a", "b"])] * 6
        for future in [pool.submit(transfer, *args) for args in transfers]:
            future.result()
    shop.assert_serialized("a", 12)
    shop.assert_serialized("b", 12)


def test_all_or_none():
    with redlatch.Client() as other, other.lock("b"):
        with pytest.raises(redlatch.LockHeld, match='"b"') as raised:
            redlatch.acquire_all(["a", "b"], wait=0, ttl=LONG)
        assert raised.value.name == "b"
        assert_released("a")


def test_decorator_formats_each_name():
    @redlatch.lock_all(["accounts/{source}", "accounts/{target}"])
    def transfer(source, target):
        return is_held(f"accounts/{source}") and is_held(f"accounts/{target}")

    assert transfer(2, 1) and transfer(3, 3)
    assert not is_held("accounts/1") and not is_held("accounts/2")


def test_loss_of_any_lock_cancels_the_block():
    async def main():
        with pytest.raises(redlatch.LockLost, match='"b" lost' if WINDOWS else '"b".*test'):
            async with redlatch.lock_all(["a", "b"], ttl=LONG) as held:
                command("break", "b", "--now", "--yes", "--reason", "test")
                await held.renew_async()
        held = await redlatch.acquire_all_async(["a", "b"], wait=120)
        await held.release_async()

    asyncio.run(main())


def test_waiting_for_an_own_lock_is_an_error():
    with redlatch.lock("b"), pytest.raises(redlatch.LockHeld), redlatch.lock_all(["a", "b"]):
        pass
    with redlatch.lock_all(["a", "b"]), pytest.raises(redlatch.LockHeld), redlatch.lock("b"):
        pass


def test_reentrant_lock_has_the_fence_of_its_own_name():
    with redlatch.lock_all(["a", "b"]) as held, redlatch.lock("b", reentrant=True) as inner:
        assert (inner.name, inner.fence) == ("b", held.fences["b"])


def test_reentrant_acquire_has_the_fence_of_its_own_name():
    with redlatch.lock_all(["a", "b"]) as held:
        inner = redlatch.acquire("b", reentrant=True)
        assert (inner.name, inner.fence) == ("b", held.fences["b"])
        inner.release()


@pytest.mark.parametrize("names", ["ab", [], ["a", ""], ["a", 1], None])
def test_invalid_names_are_rejected(names):
    with pytest.raises((TypeError, ValueError)):
        redlatch.lock_all(names)


@pytest.mark.parametrize("transport", ["threads", "asyncio"])
def test_most_names_of_the_greatest_length_are_locked(transport, monkeypatch):
    monkeypatch.delenv("REDLATCH_NAMESPACE", raising=False)  # it would count toward the length
    names = {f"{number:04}" + "é" * 98 for number in range(10_000)}  # JSON triples their size

    async def fences_async(client):
        async with client.lock_all(names, ttl=LONG) as held:
            return held.fences

    with redlatch.Client("mem:") as client:
        if transport == "asyncio":
            assert asyncio.run(fences_async(client)).keys() == names
        else:
            with client.lock_all(names, ttl=LONG) as held:
                assert held.fences.keys() == names


def test_too_many_names_are_refused_before_the_rest_is_read():
    numbers = iter(range(20_000))
    with pytest.raises(ValueError, match="lock fewer"):
        redlatch.acquire_all(f"accounts/{number}" for number in numbers)
    assert next(numbers) == 10_001


def test_endless_duplicates_are_refused():
    with pytest.raises(ValueError, match="names exceeds the limit"):
        redlatch.lock_all(itertools.cycle(["a", "b"]))


def test_duplicates_do_not_count_as_locks():
    with redlatch.lock_all(["a", "b"] * 10_000) as held:
        assert held.fences.keys() == {"a", "b"}
