"""The warning about a TTL that was probably meant as milliseconds."""

import asyncio
import logging
import os
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest

import redlatch
from support import DictCache

MILLISECONDS = 30000


def enter(block):
    with block:
        pass


async def enter_async(block):
    async with block:
        pass


async def nothing(*args):
    pass


def renew(ttl, **options):
    with redlatch.lock("x", **options) as held:
        held.renew(ttl)


async def renew_async(ttl):
    async with redlatch.lock("x") as held:
        await held.renew_async(ttl)


def resume(ttl):
    enter(redlatch.resume("x", redlatch.acquire("x").detach(), ttl=ttl))


RENEWED = {
    "lock": lambda ttl: enter(redlatch.lock("x", ttl=ttl)),
    "async lock": lambda ttl: asyncio.run(enter_async(redlatch.lock("x", ttl=ttl))),
    "decorator": lambda ttl: redlatch.lock("x", ttl=ttl)(lambda: None)(),
    "acquire": lambda ttl: redlatch.acquire("x", ttl=ttl).release(),
    "lock_all": lambda ttl: enter(redlatch.lock_all(["x", "y"], ttl=ttl)),
    "once": lambda ttl: enter(redlatch.once("x", every=60, ttl=ttl)),
    "elect": lambda ttl: redlatch.elect("x", lambda held: None, ttl=ttl, on_lost="kill"),
    "elect_async": lambda ttl: asyncio.run(redlatch.elect_async("x", nothing, ttl=ttl)),
    "mutex": lambda ttl: enter(redlatch.mutex("x", ttl=ttl)),
    "fill": lambda ttl: redlatch.fill("x", str, keep=60, ttl=ttl),
    "cached": lambda ttl: redlatch.cached("x", keep=60, cache=DictCache(), ttl=ttl)(lambda: 1)(),
    "resume": resume,
    "renew": renew,
    "renew_async": lambda ttl: asyncio.run(renew_async(ttl)),
}

NOT_RENEWED = {
    "lock": lambda ttl: enter(redlatch.lock("x", ttl=ttl, auto_renew=False)),
    "renew": lambda ttl: renew(ttl, auto_renew=False),
    "detach": lambda ttl: redlatch.acquire("x").detach(ttl),
    "mark": lambda seconds: redlatch.mark("x", every=seconds),
    "once": lambda seconds: enter(redlatch.once("x", slot="a", keep=seconds)),
    "fill": lambda seconds: redlatch.fill("x", str, keep=seconds),
}


def warned(caplog):
    return [message for message in caplog.messages if "is read as seconds" in message]


@pytest.mark.parametrize("use", RENEWED)
def test_number_is_logged(caplog, use):
    RENEWED[use](MILLISECONDS)
    [message] = warned(caplog)
    assert "ttl=30000 is read as seconds (8.3 hours)" in message
    assert "pass ttl=30 " in message


@pytest.mark.parametrize("use", ["lock", "renew"])
def test_timedelta_is_not_logged(caplog, use):
    RENEWED[use](timedelta(seconds=MILLISECONDS))
    assert not warned(caplog)


@pytest.mark.parametrize("use", NOT_RENEWED)
def test_lifetime_without_renewal_is_not_logged(caplog, use):
    NOT_RENEWED[use](MILLISECONDS)
    assert not warned(caplog)


def test_process_logs_one_warning_for_any_number_of_values(caplog):
    for extra in range(3):
        enter(redlatch.lock(f"orders/{extra}", ttl=MILLISECONDS + extra))
    assert len(warned(caplog)) == 1


@pytest.mark.parametrize(("ttl", "is_suspect"), [(3600, False), (3600.5, True)])
def test_threshold_is_that_of_the_command(caplog, ttl, is_suspect):
    binary = os.environ["REDLATCH_BIN"]
    args = [binary, "run", "--ttl", str(ttl), "x", "--", binary, "version"]
    printed = subprocess.run(args, capture_output=True, check=True, text=True).stderr
    enter(redlatch.lock("x", ttl=ttl))
    assert ("is read as seconds" in printed) == bool(warned(caplog)) == is_suspect


def test_warning_is_no_error_and_keeps_the_ttl(start):
    program = f"with redlatch.lock('x', ttl={MILLISECONDS}) as held: say(held.remaining > 3600)"
    warning, is_long = start(program, "-W", "error", stderr=subprocess.STDOUT).finish()
    assert "is read as seconds" in warning
    assert is_long == "True"


@pytest.fixture
def broken_handler(monkeypatch):
    """The records that reached a logging handler that raises an exception."""
    records = []

    class BrokenHandler(logging.Handler):
        def emit(self, record):
            records.append(record)
            raise OSError("the log is full")

    monkeypatch.setattr(logging.getLogger("redlatch"), "handlers", [BrokenHandler()])
    return records


def test_broken_handler_does_not_fail_the_lock(broken_handler):
    enter(redlatch.lock("x", ttl=MILLISECONDS))
    assert len(broken_handler) == 1


@pytest.fixture(params=["variable", "file"])
def set_default_ttl(monkeypatch, request):
    """A function that gives the default client a TTL for all of its locks."""

    def set_ttl(ttl):
        if request.param == "variable":
            monkeypatch.setenv("REDLATCH_TTL", ttl)
        else:
            Path(os.environ["REDLATCH_CONFIG"]).write_text(f'[defaults]\nttl = "{ttl}"\n')

    return set_ttl


@pytest.mark.parametrize(
    ("ttl", "options", "warnings"),
    [
        ("30000", {}, 1),
        ("30000s", {}, 0),
        ("30000", {"ttl": 30}, 0),
        ("30000", {"auto_renew": False}, 0),
    ],
)
def test_default_is_logged_if_a_renewed_lock_uses_it(
    caplog, options, set_default_ttl, ttl, warnings
):
    set_default_ttl(ttl)
    for name in "x", "y":
        enter(redlatch.lock(name, **options))
    assert len(warned(caplog)) == warnings


def test_broken_handler_does_not_fail_a_lock_with_a_default(broken_handler, monkeypatch):
    monkeypatch.setenv("REDLATCH_TTL", str(MILLISECONDS))
    enter(redlatch.lock("x"))
    assert len(broken_handler) == 1


@pytest.mark.unix
@pytest.mark.parametrize(
    ("renew", "ttl", "warnings"),
    [("with", MILLISECONDS, 1), (True, MILLISECONDS, 1), (False, MILLISECONDS, 0), (True, None, 0)],
)
def test_only_the_ttl_of_converted_locks_is_logged(caplog, name, redis_url, renew, ttl, warnings):
    import redis  # the tests lack it on Windows

    from redlatch.redis_py import adopt

    with adopt(redis.Redis.from_url(redis_url), renew=renew, ttl=ttl) as client:
        enter(client.lock(name, timeout=MILLISECONDS))  # redis-py's timeout is in seconds
    assert len(warned(caplog)) == warnings
