"""Follows docs/tutorial.md from its first block to its last, starting in an empty directory.

The commands run as printed, except for the port of Redis and the process IDs. Git resolves the
repository's URL to this clone, so the tutorial installs HEAD.
"""

import os
import re
import shlex
import signal
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import redis

import recipes
from golang import REPOSITORY

pytestmark = pytest.mark.install

PAGE = REPOSITORY / "docs" / "tutorial.md"
PRINTED_PORT = "6390"

# The prose before a block, its language, its contents, and its output, if the page shows it.
STEP = re.compile(
    r"(.*?)^```(\w+)\n(.*?)^```\n(?:\n```text\n(.*?)^```\n)?", re.MULTILINE | re.DOTALL
)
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

    def __init__(self, directory: Path, variables: Path, cleanup: ExitStack) -> None:
        self.directory, self.cleanup = directory, cleanup
        self.variables = shlex.quote(str(variables))
        variables.touch()

    def start(self, command: str) -> subprocess.Popen[str]:
        script = f". {self.variables}\n{command}\nstatus=$?\n"
        script += f"export -p >{self.variables}\nexit $status"
        process = subprocess.Popen(
            ["sh", "-c", script],
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self.cleanup.callback(self.stop, process)
        return process

    def run(self, commands: str) -> str:
        """Run each line, which must succeed, and return the output of all."""
        outputs = []
        for command in commands.splitlines():
            process = self.start(command)
            output, _ = process.communicate()
            assert process.returncode == 0, f"{command}\n{output}"
            outputs.append(output)
        return "".join(outputs)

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


@pytest.fixture
def port():
    """A port for Redis. It stays bound, but not listening, so that no other socket is given it."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        yield reservation.getsockname()[1]


@pytest.fixture
def reader(monkeypatch):
    """The environment of a reader who has not installed redlatch."""
    for variable in "REDLATCH_BIN", "REDLATCH_URL", "PYTHONPATH", "GOWORK":
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")  # as on a terminal
    monkeypatch.setenv("GIT_CONFIG_COUNT", "1")
    monkeypatch.setenv("GIT_CONFIG_KEY_0", f"url.{REPOSITORY}.insteadOf")
    monkeypatch.setenv("GIT_CONFIG_VALUE_0", "https://github.com/redlatch/redlatch")
    # Go must find this project's modules in the clone, and not download them.
    monkeypatch.setenv("GOPRIVATE", "github.com/redlatch/redlatch")
    monkeypatch.setenv("GOVCS", "private:off")
    # A slow machine must not make the store seem unavailable.
    Path(os.environ["REDLATCH_CONFIG"]).write_text('[defaults]\nretry_start = "10m"\n')


@pytest.mark.timeout(1800)  # it builds the command, perhaps with an empty cache
def test_tutorial(port, reader, tmp_path):
    directory = tmp_path / "tutorial"
    directory.mkdir()
    text = PAGE.read_text(encoding="utf-8").replace(PRINTED_PORT, str(port))
    steps = STEP.findall(text)
    assert len(steps) == len(re.findall(r"^```(?!text)\w", text, re.MULTILINE)) > 0

    with ExitStack() as cleanup:
        terminals = {
            number: Terminal(directory, tmp_path / f"variables-{number}", cleanup)
            for number in "123"
        }
        server = holder = None
        pids = {}  # the actual process ID for each one on the page
        for prose, language, block, expected in steps:
            if language != "sh":
                [name] = re.findall(r"Save this as `(.+?)`", prose)
                (directory / name).write_text(block)
                continue

            *_, where = re.findall(r"terminals 1 and 2|terminal [123]", prose)
            if where == "terminals 1 and 2":
                assert terminals["1"].run(block) == terminals["2"].run(block) == expected
                continue
            terminal = terminals[where[-1]]
            if block.startswith("redis-server"):
                server = terminal.start(block)
                assert any("Ready to accept connections" in line for line in server.stdout)
                continue

            if kill := re.match(r"kill -9 (\d+)\n", block):
                assert holder.poll() is None
                terminal.run(f"kill -9 {pids.pop(kill[1])}")
                holder.communicate()  # returns when the job has stopped too
                if server:
                    skip_to_expiry(f"redis://127.0.0.1:{port}")
                block = block[kill.end() :]
            if "--schedule" in block:
                recipes.avoid_hour(2)
            if expected.startswith("working"):
                holder = terminal.start(block)
                output = next(line for line in holder.stdout if not re.match(RETRYING, line))
            else:
                output = terminal.run(block)
            # A suggested command names the configuration file, which only this test has.
            output = output.replace(f" --config {os.environ['REDLATCH_CONFIG']}", "")
            if expected:
                assert without_variables(output) == without_variables(expected), block
            pids.update(zip(PID.findall(expected), PID.findall(output), strict=False))

        assert not pids, "a holder is still running"
        server.communicate()
        assert server.returncode == 0
