"""The warning for a job that fails with the AlreadyDone of a job that it calls."""

import asyncio
import logging
import subprocess
from contextlib import suppress

import pytest

import redlatch
from support import LONG, is_held


def welcome():
    with redlatch.once("welcome", slot="7"):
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
@pytest.mark.parametrize("window", [{"every": LONG}, {"slot": "monday"}], ids=["every", "slot"])
def test_warning_names_both_jobs(run, window, caplog):
    with pytest.raises(redlatch.AlreadyDone) as raised:
        run(redlatch.once("order", **window), welcome)
    assert raised.value.name == "welcome"
    [warning] = caplog.messages
    assert warning.startswith("job 'order' failed with the AlreadyDone of job 'welcome'")
    run(redlatch.once("order", **window), lambda: None)  # the failed run does not count


def test_another_slot_of_the_same_name_is_another_job(caplog):
    with pytest.raises(redlatch.AlreadyDone):
        in_block(redlatch.once("welcome", slot="8"), welcome)
    assert len(caplog.messages) == 1


@each_form
def test_healthy_programs_get_no_warning(run, caplog):
    def catch_inner():
        with suppress(redlatch.AlreadyDone):
            welcome()

    def report_duplicate():
        raise redlatch.AlreadyDone("the database already has this order")

    for block, work in [
        (redlatch.lock("plain"), welcome),
        (redlatch.lock("pool", slots=2), welcome),
        (redlatch.lock_all(["a", "b"]), welcome),
        (redlatch.once("welcome", slot="7"), welcome),
        (redlatch.once("duplicate", every=LONG), report_duplicate),
    ]:
        with pytest.raises(redlatch.AlreadyDone):
            run(block, work)
    run(redlatch.once("catches", every=LONG), catch_inner)
    for slot in "miss", "hit":
        run(redlatch.once("fills", slot=slot), lambda: redlatch.fill("page", str, keep=LONG))
    with pytest.raises(redlatch.AlreadyDone):
        redlatch.fill("failing", welcome, keep=LONG)
    assert caplog.messages == []


def test_warning_follows_the_release(monkeypatch):
    held_at_warning = []
    logger = logging.getLogger("redlatch")
    monkeypatch.setattr(logger, "handle", lambda _: held_at_warning.append(is_held("order")))
    with pytest.raises(redlatch.AlreadyDone):
        in_block(redlatch.once("order", every=LONG), welcome)
    assert held_at_warning == [False]


def test_warning_imports_nothing(start):
    program = """
        with redlatch.once("inner", every=LONG):
            pass
        try:
            with redlatch.once("outer", every=LONG):
                try:
                    redlatch.once("inner", every=LONG).__enter__()
                finally:
                    sys.modules.pop("logging", None)
                    finders, sys.meta_path = sys.meta_path, []
        except redlatch.AlreadyDone as done:
            sys.meta_path = finders
            say(done.name)
    """
    warning, name = start(program, stderr=subprocess.STDOUT).finish()
    assert "'outer'" in warning and "'inner'" in warning
    assert name == "inner"
