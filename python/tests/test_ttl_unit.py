"""A TTL that was probably meant as milliseconds."""

import asyncio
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


@pytest.mark.parametrize("use", RENEWED)
def test_number_is_rejected(use):
    with pytest.raises(ValueError, match="ttl=30000 looks like milliseconds") as raised:
        RENEWED[use](MILLISECONDS)
    assert "pass ttl=30, or ttl=timedelta(seconds=30000) if you mean 8.3 hours" in str(raised.value)


@pytest.mark.parametrize("ttl", [3600, timedelta(seconds=MILLISECONDS)], ids=str)
def test_one_hour_or_a_timedelta_is_accepted(ttl):
    with redlatch.lock("x", ttl=ttl) as held:
        held.renew(ttl)
        assert held.remaining > 1800


def test_threshold_is_that_of_the_command():
    binary = os.environ["REDLATCH_BIN"]
    for ttl, code in ("3600", 0), ("3600.5", 64):
        args = [binary, "run", "--ttl", ttl, "x", "--", binary, "version"]
        assert subprocess.run(args, capture_output=True).returncode == code
    with pytest.raises(ValueError, match="milliseconds"):
        redlatch.lock("x", ttl=3600.5)


@pytest.mark.parametrize("use", NOT_RENEWED)
def test_lifetime_without_renewal_is_accepted(use):
    try:
        NOT_RENEWED[use](MILLISECONDS)
    except ValueError as error:
        pytest.fail(str(error))


@pytest.mark.parametrize("source", ["variable", "file", "URL"])
def test_default_needs_a_unit(monkeypatch, name, redis_url, source):
    def lock_with_default(ttl):
        url = None
        if source == "variable":
            monkeypatch.setenv("REDLATCH_TTL", ttl)
        elif source == "file":
            Path(os.environ["REDLATCH_CONFIG"]).write_text(f'[defaults]\nttl = "{ttl}"\n')
        else:
            url = f"{redis_url}?ttl={ttl}"
        with redlatch.Client(url) as client, client.lock(name) as held:
            return held.remaining

    with pytest.raises((redlatch.LockError, ValueError), match="30000 looks like milliseconds"):
        lock_with_default("30000")
    assert lock_with_default("30000s") > 3600


@pytest.mark.unix
def test_only_the_ttl_of_renewed_converted_locks_is_rejected(name, redis_url):
    import redis  # the tests lack it on Windows

    from redlatch.redis_py import adopt

    for renew in "with", True:
        with pytest.raises(ValueError, match="milliseconds"):
            adopt(redis.Redis.from_url(redis_url), renew=renew, ttl=MILLISECONDS)
    for renew, ttl in (False, MILLISECONDS), (True, None):
        with (
            adopt(redis.Redis.from_url(redis_url), renew=renew, ttl=ttl) as client,
            client.lock(name, timeout=MILLISECONDS),  # redis-py's timeout is in seconds
        ):
            assert client.ttl(name) > 3600
