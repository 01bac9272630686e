"""Follows docs/tutorial.md step by step, and compares what each step prints with the page."""

import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import redis

import pages
import recipes
from golang import REPOSITORY

PAGE = "docs/tutorial.md"

# The prose before a command, the command, and its output, if any.
STEP = re.compile(r"(.*?)^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```)?", re.MULTILINE | re.DOTALL)
PID = re.compile(r"pid (\d+)")

RETRYING = r".*; trying for "  # printed if the store is slow

# The parts of the output that differ between runs.
VARIABLE = {
    RETRYING + r".*\n": "",
    r"(?<=is held by ).*": "HOLDER",  # it has less detail if the store is slow
    r"\S+@\S+": "OWNER",
    r"pid \d+": "PID",
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d": "TIME",
    r"(\d[\d.]*(ms|s|m))+(?= ago| left)": "DURATION",
    r"\d{16}": "FENCE",
}


def without_variables(output: str) -> str:
    for pattern, name in VARIABLE.items():
        output = re.sub(pattern, name, output)
    return output


class Terminal:
    """Runs commands in a directory, and remembers the variables that they export."""

    def __init__(self, directory: Path, cleanup: ExitStack) -> None:
        self.directory, self.cleanup, self.exports = directory, cleanup, ""

    def start(self, command: str) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            ["sh", "-c", self.exports + command],
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self.cleanup.callback(self.stop, process)
        return process

    def run(self, command: str) -> str:
        process = self.start(command)
        output, _ = process.communicate()
        assert process.returncode == 0, output
        if command.startswith("export "):
            self.exports += command
        return output

    @staticmethod
    def stop(process: subprocess.Popen[str]) -> None:
        with process, suppress(ProcessLookupError):
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def skip_to_expiry(url: str) -> None:
    """Spare the test most of the 30 s that a dead holder's lease lasts on Redis."""
    with redis.Redis.from_url(url) as client:
        left = client.pttl("lock:report")
        assert left == -2 or 0 <= left <= 30_000  # -2: there is no such key
        client.pexpire("lock:report", 100)


def test_tutorial(binary, monkeypatch, private_redis_url, tmp_path):
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "redlatch").symlink_to(binary)
    for directory in os.path.dirname(sys.executable), str(programs):
        monkeypatch.setenv("PATH", directory, prepend=os.pathsep)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")  # as on a terminal
    monkeypatch.setenv("GOWORK", str(REPOSITORY / "go.work"))  # provides the library
    Path(os.environ["REDLATCH_CONFIG"]).write_text('[defaults]\nretry_start = "10m"\n')
    (tmp_path / "report.py").write_text(pages.example(PAGE))
    (tmp_path / "main.go").write_text(pages.example(PAGE, language="go"))

    text = (REPOSITORY / PAGE).read_text(encoding="utf-8")
    for printed, private in [
        ("file:/tmp/redlatch-tutorial", f"file:{tmp_path / 'locks'}"),
        ("redis://localhost:6379", private_redis_url),
    ]:
        assert printed in text
        text = text.replace(printed, private)
    steps = STEP.findall(text)
    assert len(steps) == text.count("```sh") > 0

    with ExitStack() as cleanup:
        terminals = {number: Terminal(tmp_path, cleanup) for number in "12"}
        holder = None
        pids = {}  # the actual process ID for each one on the page
        for prose, command, expected in steps:
            *_, where = re.findall(r"both terminals|terminal [12]", prose)
            if where == "both terminals":
                for terminal in terminals.values():
                    assert terminal.run(command) == expected
                continue
            terminal = terminals[where[-1]]
            if kill := re.match(r"kill -9 (\d+)\n", command):
                assert holder.poll() is None
                terminal.run(f"kill -9 {pids.pop(kill[1])}")
                holder.communicate()  # returns when the job has stopped too
                skip_to_expiry(private_redis_url)
                command = command[kill.end() :]
            if "--schedule" in command:
                recipes.avoid_hour(2)
            if expected.startswith("working"):
                holder = terminal.start(command)
                output = next(line for line in holder.stdout if not re.match(RETRYING, line))
            else:
                output = terminal.run(command)
            assert without_variables(output) == without_variables(expected), command
            pids.update(zip(PID.findall(expected), PID.findall(output), strict=False))
        assert not pids, "a holder is still running"
