"""A job that fails with the AlreadyDone of a job that it calls."""

import asyncio
from contextlib import suppress

import pytest

import redlatch
from support import LONG


def welcome():
    with redlatch.once("welcome", slot="7", keep=3600):
        pass


def in_block(block, work):
    with block:
        work()


def in_async_block(block, work):
    async def main():
        async with block:
            await asyncio.to_thread(work)

    asyncio.run(main())


def in_function(block, work):
    block(work)()


def in_async_function(block, work):
    @block
    async def main():
        await asyncio.to_thread(work)

    asyncio.run(main())


each_form = pytest.mark.parametrize(
    "run", [in_block, in_async_block, in_function, in_async_function]
)


@pytest.fixture(autouse=True, params=[None, "shop"])
def welcomed(default_client, request):
    redlatch.configure(namespace=request.param)
    welcome()


@each_form
@pytest.mark.parametrize(
    "window", [{"every": LONG}, {"slot": "monday", "keep": 3600}], ids=["every", "slot"]
)
def test_error_names_both_jobs(run, window):
    with pytest.raises(RuntimeError, match="job 'order' failed because job 'welcome'") as raised:
        run(redlatch.once("order", **window), welcome)
    assert isinstance(raised.value.__cause__, redlatch.AlreadyDone)
    run(redlatch.once("order", **window), lambda: None)  # the failed run does not count


def test_another_slot_of_the_same_name_is_another_job():
    with pytest.raises(RuntimeError):
        in_block(redlatch.once("welcome", slot="8", keep=3600), welcome)


def test_one_job_can_use_two_stores(tmp_path):
    with redlatch.Client(f"file:{tmp_path}") as new, pytest.raises(redlatch.AlreadyDone):
        in_block(new.once("welcome", slot="7", keep=3600), welcome)


@each_form
def test_healthy_programs_get_no_other_error(run, caplog):
    def catch_inner():
        with suppress(redlatch.AlreadyDone):
            welcome()

    def report_duplicate():
        raise redlatch.AlreadyDone("the database already has this order")

    for block, work in [
        (redlatch.lock("plain"), welcome),
        (redlatch.lock("pool", slots=2), welcome),
        (redlatch.lock_all(["a", "b"]), welcome),
        (redlatch.once("welcome", slot="7", keep=3600), welcome),
        (redlatch.once("duplicate", every=LONG), report_duplicate),
    ]:
        with pytest.raises(redlatch.AlreadyDone):
            run(block, work)
    run(redlatch.once("catches", every=LONG), catch_inner)
    for slot in "miss", "hit":
        run(
            redlatch.once("fills", slot=slot, keep=3600),
            lambda: redlatch.fill("page", str, keep=LONG),
        )
    with pytest.raises(redlatch.AlreadyDone):
        redlatch.fill("failing", welcome, keep=LONG)
    assert caplog.messages == []
