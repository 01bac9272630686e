"""A holder's place in the application's code."""

import asyncio
import contextlib
import inspect
import threading

import pytest

import redlatch
from support import LONG, command, lose, until


def here(offset=0):
    """Return the location of a line near the caller's."""
    frame = inspect.currentframe().f_back
    return f"test_location.py:{frame.f_lineno + offset} in {frame.f_code.co_name}"


def location(name="x"):
    return redlatch.who(name).holders[0].location


@pytest.mark.parametrize("default_store", ["files", "redis"], indirect=True)
def test_operator_and_rival_see_the_line_that_took_the_lock(name):
    with redlatch.lock(name), redlatch.Client() as rival:
        line = here(-1)
        assert line in command("who", name)
        with pytest.raises(redlatch.LockHeld, match=line) as held:
            rival.acquire(name, wait=0)
    assert held.value.holder.location == line
    assert held.value.holder.labels == {}


def test_each_synchronous_form_has_its_line():
    with contextlib.ExitStack() as stack:
        stack.enter_context(redlatch.lock_all(["a", "x"]))
        assert location() == here(-1)
    held = redlatch.acquire("x")
    assert location() == here(-1)
    held.release()
    mutex = redlatch.mutex("x")
    with mutex:
        assert location() == here(-1)
    with mutex:
        assert location() == here(-1)
    assert redlatch.fill("x", location, keep=LONG) == here()
    with redlatch.once("job", every=LONG):
        assert location("job") == here(-1)


def test_task_has_its_line_only_if_it_runs_the_application():
    async def main():
        async with redlatch.lock("x"):
            assert location() == here(-1)
        held = await asyncio.create_task(redlatch.acquire_async("x"))
        assert location() is None
        await held.release_async()

    asyncio.run(main())


@pytest.mark.parametrize(
    "decorator", [redlatch.lock("x"), redlatch.cached("x", keep=LONG)], ids=["lock", "cached"]
)
def test_decorated_function_is_named_instead_of_its_caller(decorator):
    @decorator
    def debit():
        return location()

    assert debit() == here(-4).replace(inspect.currentframe().f_code.co_name, "debit")


@pytest.mark.parametrize(
    ("module", "path", "shown"),
    [
        ("shop.views", "/srv/ann/shop/views.py", "shop/views.py"),
        ("shop", "/srv/ann/shop/__init__.py", "shop/__init__.py"),
        ("__main__", "C:\\Users\\ann\\report.py", "report.py"),
        ("__main__", "/srv/\udcff.py", "?.py"),
    ],
)
def test_path_begins_at_the_package(module, path, shown):
    names = {"__name__": module, "redlatch": redlatch, "location": location}
    exec(compile("with redlatch.lock('x'): found = location()", path, "exec"), names)
    assert names["found"] == f"{shown}:1"


def test_warning_about_a_loss_says_where_the_thread_was(caplog):
    lines, holds, finish = [], [], threading.Lock()

    def call_provider():
        lines.append(here()), finish.acquire()

    def work():
        with pytest.raises(redlatch.LockLost), redlatch.lock("x", ttl=LONG, on_lost="warn") as held:
            holds.append(held)
            call_provider()

    thread = threading.Thread(target=work)
    with finish:
        thread.start()
        until(lambda: lines)
        lose(holds[0])
        until(lambda: caplog.text)
    thread.join()
    assert f"the block was at {lines[0]}" in caplog.text


def test_warning_about_a_loss_says_where_the_task_was(caplog):
    lines = []

    async def call_provider():
        lines.append(here()), await asyncio.Event().wait()

    async def work():
        async with redlatch.lock("x", max_hold=1):
            await call_provider()

    with pytest.raises(redlatch.LockLost):
        asyncio.run(work())
    assert f"the block was at {lines[0]}" in caplog.text
