"""What a job records when its block ends with an exception."""

import json
import re
import subprocess

import pytest

import redlatch
from support import LONG, command

SECRET = "hunter2"


def has_succeeded():
    try:
        with redlatch.once("job", every=LONG):
            return False
    except redlatch.AlreadyDone:
        return True


@pytest.mark.parametrize(("code", "succeeds"), [(None, True), (0, True), (1, False), ("", False)])
def test_exit_code_decides(code, succeeds):
    with pytest.raises(SystemExit), redlatch.once("job", every=LONG):
        raise SystemExit(code)
    assert has_succeeded() == succeeds


PROGRAM = """
import asyncio, functools, signal

def without_arguments(number, frame):
    del number, frame
    sys.exit(0)

class Worker:
    def stop(self, reason, number, frame):
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        sys.exit(0)

def terminate(handler):
    signal.signal(signal.SIGTERM, handler)
    signal.raise_signal(signal.SIGTERM)

async def terminate_loop():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, sys.exit)
    signal.raise_signal(signal.SIGTERM)
    await asyncio.Event().wait()

async def exit_from_task():
    sys.exit(0)

async def terminate_from_task():
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, lambda: loop.create_task(exit_from_task()))
    signal.raise_signal(signal.SIGTERM)
    await asyncio.Event().wait()

def exit_after(function, *arguments):
    try:
        function(*arguments)
    except BaseException:
        sys.exit(0)

def fail(*_):
    raise OSError

def interrupt():
    raise KeyboardInterrupt

with redlatch.once("job", every=LONG):
    {work}
"""


@pytest.mark.unix
@pytest.mark.parametrize(
    ("work", "succeeds"),
    [
        ("sys.exit()", True),
        ("asyncio.run(exit_from_task())", True),
        ("terminate(lambda *_: sys.exit())", False),
        ("terminate(without_arguments)", False),
        ("terminate(functools.partial(Worker().stop, 'deployment'))", False),
        ("asyncio.run(terminate_loop())", False),
        ("asyncio.run(terminate_from_task())", False),
        ("exit_after(fail)", True),
        ("exit_after(sys.exit)", True),
        ("exit_after(interrupt)", False),
        ("exit_after(terminate, fail)", False),
        ("exit_after(terminate, without_arguments)", False),
    ],
)
def test_exit_of_a_signal_handler_is_no_success(start, work, succeeds):
    start(PROGRAM.format(work=work), stderr=subprocess.DEVNULL).finish()
    assert has_succeeded() == succeeds


FORKS = """
import os

with redlatch.once("job", every=LONG):
    if os.fork() == 0:
        sys.exit(0)
    os.wait()
"""


@pytest.mark.unix
def test_forked_child_exits_without_a_warning(start, tmp_path):
    log = tmp_path / "stderr"
    with log.open("w") as stderr:
        start(FORKS, stderr=stderr).finish()
    assert "belongs to the parent" not in log.read_text()
    assert has_succeeded()


@pytest.mark.parametrize("keep_error", [None, True])
@pytest.mark.parametrize("decorates", [False, True])
def test_text_of_an_exception_is_recorded_only_on_request(keep_error, decorates):
    def work():
        raise OSError(SECRET)

    job = redlatch.once("job", every=LONG, history=True, keep_error=keep_error)
    with pytest.raises(OSError, match=SECRET):
        if decorates:
            job(work)()
        with job:
            work()
    history = command("history", "--json")
    status = command("once", "--every", "1h", "--status", "job")
    [recorded] = json.loads(history)["jobs"]
    assert re.match(r"OSError at test_job_outcomes\.py:\d+", recorded["runs"][0]["reason"])
    assert (SECRET in history, SECRET in status) == (bool(keep_error),) * 2


def test_slot_requires_keep():
    for call in redlatch.once, redlatch.mark:
        with pytest.raises(ValueError, match="slot requires keep"):
            call("job", slot="2026-11")
    assert redlatch.mark("job", slot="2026-11", keep=LONG)
    assert redlatch.reset("job", slot="2026-11")


@pytest.mark.unix
@pytest.mark.parametrize(
    ("function", "options"),
    [
        (redlatch.once, {"per": "day"}),
        (redlatch.once, {"schedule": "0 2 * * *"}),
        (redlatch.lock, {"expect_at": "0 2 * * *"}),
    ],
)
def test_host_outside_utc_needs_a_zone(function, options, monkeypatch):
    monkeypatch.setenv("TZ", "Asia/Shanghai")
    for _ in range(2):
        with pytest.raises(ValueError, match='or tz="UTC"'), function("job", **options):
            pass
    with function("job", tz="UTC", **options):
        pass


@pytest.mark.unix
@pytest.mark.parametrize("function", [redlatch.mark, redlatch.reset])
@pytest.mark.parametrize("window", [{"per": "day"}, {"schedule": "0 2 * * *"}])
def test_mark_and_reset_need_a_zone_outside_utc(function, window, monkeypatch):
    monkeypatch.setenv("TZ", "Asia/Shanghai")
    with pytest.raises(ValueError, match='or tz="UTC"'):
        function("job", **window)
    assert redlatch.mark("job", tz="UTC", **window)
