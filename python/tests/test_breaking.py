"""Frees a stuck lock as the manual advises, while Python and the command wait for it.

Holders append lines to a journal. A line of the stuck holder after a waiter's is an overlap.
"""

import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

import pages
import redlatch
from golang import REPOSITORY
from support import LONG, command, until

pytestmark = pytest.mark.proof

PAGE = "docs/command/README.md"
NAME = "deploy/prod"
WARNING = "may keep running beside the next holder"

STUCK_SCRIPT = "while :; do echo stuck >>journal; sleep 0.01; done"
NEXT_SCRIPT = "echo next >>journal; sleep 0.2; echo next >>journal"

PRELUDE = """
import asyncio, os, time, redlatch

def note(word):
    with open("journal", "a") as journal:
        journal.write(word + "\\n")
"""
ASYNC_HOLDER = f"""
async def main():
    async with redlatch.lock({NAME!r}):
        while True:
            note("stuck")
            await asyncio.sleep(0.01)

asyncio.run(main())
"""
SYNC_HOLDER = f"""
with redlatch.lock({NAME!r}, on_lost="warn"):
    while True:
        note("stuck")
        time.sleep(0.01)
"""
WAITER = f"""
with redlatch.lock({NAME!r}):
    note("next")
    time.sleep(0.2)
    note("next")
"""
# Only a with block is renewed, so this lock has no expiry.
CONVERTED_HOLDER = f"""
import redis
from redlatch.redis_py import adopt

adopt(redis.Redis.from_url(os.environ["SERVER_URL"]), renew="with", ttl=30).lock({NAME!r}).acquire()
note("stuck")
os._exit(1)
"""

Process = subprocess.Popen[bytes]
Spawn = Callable[[list[str]], Process]


def python(source: str) -> list[str]:
    return [sys.executable, "-c", PRELUDE + source]


def shell(script: str) -> list[str]:
    return ["sh", "-c", script]


def printed_step(containing: str) -> list[str]:
    """Return the arguments of a command in the page's numbered steps."""
    text = (REPOSITORY / PAGE).read_text(encoding="utf-8")
    commands = re.findall(r"^\d\. .*?`redlatch ([^`]+)`", text, re.MULTILINE)
    [step] = [each for each in commands if containing in each]
    return step.split()


def break_at_terminal(*args: str) -> str:
    """Run the command, confirm the break, and return all that it printed."""
    terminal, device = pty.openpty()
    with subprocess.Popen(["redlatch", *args], stdin=device, stderr=device) as process:
        os.close(device)
        os.write(terminal, f"{NAME}\nit is stuck\n".encode())
        printed = b""
        with suppress(OSError):  # Linux reports a closed terminal as an error
            while chunk := os.read(terminal, 4096):
                printed += chunk
    os.close(terminal)
    assert process.returncode == 0, printed
    return printed.decode()


def printed_break() -> list[str]:
    [line] = re.findall(
        r"^redlatch (break [^#]+)", pages.example(PAGE, "break", "sh"), re.MULTILINE
    )
    return line.split()


@pytest.fixture
def spawn(
    binary: str, monkeypatch: pytest.MonkeyPatch, private_redis_url: str, tmp_path: Path
) -> Iterator[Spawn]:
    """A function that starts a process in a directory with an empty journal."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", os.path.dirname(binary), prepend=os.pathsep)
    monkeypatch.setenv("REDLATCH_URL", private_redis_url)
    Path("journal").touch()

    def kill(process: Process) -> None:
        with process, suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    with ExitStack() as cleanup:

        def start(args: list[str]) -> Process:
            process = subprocess.Popen(args, start_new_session=True)
            cleanup.callback(kill, process)
            return process

        yield start


def journal() -> list[str]:
    return Path("journal").read_text().split()


def start_waiters(spawn: Spawn) -> list[Process]:
    until(journal)
    run = ["redlatch", "run", "-w", "forever", NAME, "--", *shell(NEXT_SCRIPT)]
    waiters = [spawn(python(WAITER)), spawn(run)]
    until(lambda: len(redlatch.who(NAME).waiters) == len(waiters))
    return waiters


def assert_no_overlap(waiters: list[Process]) -> None:
    assert [waiter.wait() for waiter in waiters] == [0, 0]
    lines = journal()
    assert lines[lines.index("next") :] == ["next"] * 4


@pytest.mark.parametrize("runner", ["run", "once --every 1h", "elect"])
def test_break_stops_a_command(runner: str, spawn: Spawn) -> None:
    spawn(["redlatch", *runner.split(), NAME, "--", *shell(STUCK_SCRIPT)])
    until(journal)
    [stuck] = redlatch.who(NAME).holders
    waiters = start_waiters(spawn)
    assert f"pid {stuck.pid} of redlatch" in command(*printed_step("who"))
    break_at_terminal(*printed_break())
    assert [waiter.wait() for waiter in waiters] == [0, 0]
    lines = journal()
    first = lines.index("next")  # elect campaigns again, and gets the lock after the waiters
    assert lines[first : first + 4] == ["next"] * 4


def test_break_cancels_an_asynchronous_block(spawn: Spawn) -> None:
    spawn(python(ASYNC_HOLDER))
    waiters = start_waiters(spawn)
    break_at_terminal(*printed_break())
    assert_no_overlap(waiters)


@pytest.fixture(params=["python", "script"])
def unstoppable_holder(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, spawn: Spawn
) -> Process:
    """A holder that a break does not stop, and whose lease outlasts the test."""
    monkeypatch.setenv("REDLATCH_TTL", f"{LONG}s")
    if request.param == "python":
        return spawn(python(SYNC_HOLDER))
    return spawn(shell(pages.example(PAGE, "--for-pid", "sh") + STUCK_SCRIPT))


def test_prompt_warns_of_a_holder_that_keeps_running(
    spawn: Spawn, unstoppable_holder: Process
) -> None:
    start_waiters(spawn)
    printed = break_at_terminal(*printed_break(), "--now")
    prompt, _, report = printed.partition("Type the lock name")
    assert WARNING in prompt
    assert WARNING in report
    until(lambda: "next stuck" in " ".join(journal()))
    assert unstoppable_holder.poll() is None


def test_stopping_the_process_frees_the_lock(spawn: Spawn, unstoppable_holder: Process) -> None:
    waiters = start_waiters(spawn)
    [holder] = re.findall(r"^  holder .*", command(*printed_step("who")), re.MULTILINE)
    assert re.search(rf"pid {unstoppable_holder.pid}\b(?! of redlatch)", holder)
    unstoppable_holder.terminate()
    unstoppable_holder.wait()
    assert_no_overlap(waiters)


@pytest.mark.parametrize("broken_before", [False, True])
def test_break_now_frees_a_dead_holders_lock_without_expiry(
    broken_before: bool, monkeypatch: pytest.MonkeyPatch, private_redis_url: str, spawn: Spawn
) -> None:
    monkeypatch.setenv("SERVER_URL", private_redis_url)
    monkeypatch.setenv("REDLATCH_URL", f"{private_redis_url}?prefix=")
    holder = spawn(python(CONVERTED_HOLDER))
    holder.wait()
    waiters = start_waiters(spawn)
    if broken_before:
        report = break_at_terminal(*printed_break())
        assert f"{NAME} stays blocked" in report
        assert re.search(f"run redlatch break .*{NAME} --now", report)
    prompt = break_at_terminal(*printed_step("--now"))
    assert broken_before or f"pid {holder.pid}" in prompt
    assert_no_overlap(waiters)
