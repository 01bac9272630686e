"""lock_all and acquire_all."""

import asyncio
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


def test_too_many_names_are_refused_with_a_remedy():
    with pytest.raises(ValueError, match="lock fewer"):
        redlatch.acquire_all(f"accounts/{number}" for number in range(10_001))
