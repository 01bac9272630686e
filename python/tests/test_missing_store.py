"""A process that has no store, for example because it missed the call of configure."""

import asyncio
from collections.abc import Callable

import pytest

import redlatch

MESSAGE = [
    "no store is configured: for Redis, set REDLATCH_URL=redis://HOST:6379 in every process",
    "for a single host, set REDLATCH_URL=file: to lock in this user's default directory",
]


def work() -> str:
    pytest.fail("the work ran without a store")


CALLS: dict[str, Callable[[], object]] = {
    "lock": lambda: redlatch.lock("x")(work)(),
    "acquire_async": lambda: asyncio.run(redlatch.acquire_async("x")),
    "once": lambda: redlatch.once("x", every=60)(work)(),
    "cached": lambda: redlatch.cached("x", keep=60)(work)(),
    "who": lambda: redlatch.who("x"),
}


@pytest.fixture(autouse=True)
def no_store(default_store: None, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("REDLATCH_URL")


@pytest.mark.parametrize("call", CALLS)
def test_every_call_raises_with_both_remedies(call: str) -> None:
    for _ in range(2):
        with pytest.raises(redlatch.LockError) as raised:
            CALLS[call]()
        assert type(raised.value) is redlatch.LockError  # a handler for outages must not hide it
        assert str(raised.value).splitlines() == MESSAGE


def test_bare_file_url_works_after_the_error(name: str) -> None:
    with pytest.raises(redlatch.LockError):
        redlatch.who(name)
    redlatch.configure("file:")
    with redlatch.lock(name), redlatch.Client("file:") as other:
        assert other.who(name).state == "held"
