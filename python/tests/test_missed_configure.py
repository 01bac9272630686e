"""A process that misses the application's call of configure."""

import os
import subprocess
from pathlib import Path

import pytest

import pages
import redlatch
from children import Start

# Programs filter the warning by this text.
MESSAGE = "no store is configured, so locks exclude only processes on this host: set REDLATCH_URL"
LOG_TO_STDOUT = """
import logging
logging.basicConfig(stream=sys.stdout, format="%(name)s %(levelname)s %(message)s")
"""


@pytest.fixture(autouse=True)
def no_store(default_store: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("REDLATCH_URL")
    for variable in "HOME", "XDG_RUNTIME_DIR", "XDG_STATE_HOME", "TMPDIR":
        monkeypatch.setenv(variable, str(tmp_path))


@pytest.mark.parametrize("action", ["default", "ignore"])
def test_logger_receives_the_warning_once(action: str, start: Start) -> None:
    program = LOG_TO_STDOUT + 'redlatch.who("x"); redlatch.Client().who("x")'
    [line] = start(program, "-W", action).finish()
    assert line.startswith(f"redlatch WARNING {MESSAGE}")
    for part in "processes that use a server", "REDLATCH_URL", "redlatch.configure":
        assert part in line


@pytest.mark.parametrize("setup", ["pass", "import logging"])
def test_warning_is_printed_once_without_a_handler(setup: str, start: Start) -> None:
    child = start(f'{setup}; redlatch.who("x")', stderr=subprocess.STDOUT)
    assert "\n".join(child.finish()).count(MESSAGE) == 1


def test_required_store_makes_it_an_error() -> None:
    setting = pages.example("docs/python/README.md", "require", "toml")
    Path(os.environ["REDLATCH_CONFIG"]).write_text(setting)
    with pytest.raises(redlatch.LockError, match="requires a distributed store"):
        redlatch.acquire("x")


def test_environment_keeps_it_out_of_a_held_lock(
    monkeypatch: pytest.MonkeyPatch, name: str, redis_url: str
) -> None:
    setting = pages.example("docs/python/README.md", "require", "toml")
    Path(os.environ["REDLATCH_CONFIG"]).write_text(setting)
    with redlatch.Client(redis_url, namespace=name) as configured, configured.lock("x"):
        monkeypatch.setenv("REDLATCH_URL", redis_url)
        monkeypatch.setenv("REDLATCH_NAMESPACE", name)
        with pytest.raises(redlatch.LockHeld):
            redlatch.acquire("x", wait=0)
