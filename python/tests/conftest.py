"""Fixtures for all tests: the command, an isolated environment and real servers."""

import os
import sys
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest

import golang
import recipes
import redlatch
from children import Child, Start
from restartable import RestartableRedis


@pytest.fixture(scope="session")
def binary() -> str:
    """The path of the command, built from this checkout unless REDLATCH_BIN is set."""
    return os.environ.get("REDLATCH_BIN") or golang.build("cmd/redlatch")


@pytest.fixture(autouse=True)
def environment(
    binary: str, monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> None:
    """Replace the user's configuration with an empty one and a private file store."""
    for variable in list(os.environ):
        if variable.startswith("REDLATCH_"):
            monkeypatch.delenv(variable)
    directory = tmp_path_factory.mktemp("environment")
    (directory / "config.toml").touch()
    monkeypatch.setenv("REDLATCH_BIN", binary)
    monkeypatch.setenv("REDLATCH_CONFIG", str(directory / "config.toml"))
    monkeypatch.setenv("REDLATCH_URL", (directory / "locks").as_uri())


@pytest.fixture(autouse=True)
def default_client(environment: None) -> Iterator[None]:
    """Reset the default client after each test, so that the next one reads its own environment."""
    yield
    redlatch.close()
    redlatch.configure(None, namespace=None, gaps=False, owner=None, profile=None, on_event=None)


@pytest.fixture
def start() -> Iterator[Start]:
    """A function that starts a Python program, which is killed when the test ends."""
    with ExitStack() as children:

        def start_child(source: str, *flags: str, stderr: int | None = None) -> Child:
            child = Child(source, *flags, stderr=stderr)
            children.callback(child.stop)
            return child

        yield start_child


@pytest.fixture
def name() -> str:
    """A lock name that no other test uses."""
    return f"test-{uuid.uuid4().hex}"


@pytest.fixture(scope="session")
def redis_url() -> Iterator[str]:
    """The URL of a Redis server that all tests share."""
    with golang.start_store("redis") as url:
        yield url


@pytest.fixture
def private_redis_url() -> Iterator[str]:
    """The URL of a Redis server that the test may reconfigure, freeze or kill."""
    with golang.start_store("redis") as url:
        yield url


@pytest.fixture
def restartable_redis(tmp_path: Path) -> Iterator[RestartableRedis]:
    """A Redis server that the test may restart."""
    server = RestartableRedis(tmp_path)
    yield server
    server.stop()


@pytest.fixture(scope="session")
def postgres_url() -> Iterator[str]:
    """The URL of a PostgreSQL database that has the table of fences."""
    with golang.start_store("postgres") as url:
        with psycopg.connect(url) as connection:
            connection.execute(redlatch.FENCE_SCHEMA)
        yield url


@pytest.fixture
def project(monkeypatch: pytest.MonkeyPatch, name: str, redis_url: str, tmp_path: Path) -> None:
    """Work in a directory that has the recipes, and lock in a private namespace on Redis."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDLATCH_URL", redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", name)
    # The recipes' commands are those of this environment and this checkout.
    for program in sys.executable, os.environ["REDLATCH_BIN"]:
        monkeypatch.setenv("PATH", os.path.dirname(program), prepend=os.pathsep)
    recipes.install()
