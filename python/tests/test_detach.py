"""Held.detach and resume."""

import asyncio

import pytest

import redlatch
from support import LONG, command, is_held, lose


@pytest.mark.parametrize("store", ["files", "redis"])
def test_detached_lock_outlives_its_process(store, monkeypatch, name, redis_url, start):
    if store == "redis":
        monkeypatch.setenv("REDLATCH_URL", redis_url)
    request = start(f"""
        with redlatch.lock({name!r}, on_lost="kill") as held:
            say(held.fence, held.detach(ttl=LONG))
        redlatch.close()
    """)
    fence, token = request.finish()[0].split()
    assert is_held(name)
    with redlatch.resume(name, token) as held:
        assert held.fence == int(fence)
        held.check()
        assert held.remaining > LONG / 2
    assert not is_held(name)
    with pytest.raises(redlatch.LockLost) as raised, redlatch.resume(name, token):
        pass
    assert "already released" in str(raised.value)
    assert token not in str(raised.value)


def test_tokens_are_shared_with_the_command():
    async def main():
        token = command("acquire", "--ttl=1h", "x").strip()
        async with redlatch.resume("x", token) as held:
            token = await held.detach_async()
        command("release", "x", token)

    asyncio.run(main())
    assert not is_held("x")


def test_rejected_detach_keeps_the_lock():
    blocks = redlatch.once("x", every=LONG), redlatch.lock_all(["a", "b"])
    for block in *blocks, redlatch.lock("y", history=True):
        with block as held:
            with pytest.raises(ValueError, match="single lock"):
                held.detach()
            held.check()
    with redlatch.lock("y", margin=1) as held:
        with pytest.raises(ValueError, match="StopMargin"):
            held.detach(ttl=0.5)
        with redlatch.lock("y", reentrant=True), pytest.raises(ValueError, match="reentrant"):
            held.detach()
        held.check()


def test_lost_lock_has_no_token():
    held = redlatch.acquire("x")
    lose(held)
    with pytest.raises(redlatch.LockLost):
        held.detach()


def test_invalid_token_takes_no_lock():
    for token in "", "nonsense":
        with pytest.raises(ValueError, match="token"), redlatch.resume("x", token):
            pass
