"""Runs the tests of docs/testing.md as they are printed."""

import subprocess
import sys

import pytest

import recipes
import redlatch
from golang import REPOSITORY

# The application names a store that the fixture must replace, also in child processes.
APPLICATION_TESTS = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor

import pytest
import redlatch
import shipping

redlatch.configure("invalid:", namespace="shop")


@pytest.mark.parametrize("attempt", [1, 2])
def test_nothing_remains_from_another_test(attempt):
    redlatch.configure("invalid:", namespace="shop")  # as an application factory does
    assert redlatch.mark("seen", every=3600)
    redlatch.acquire("forgotten", wait=0)


def test_workers_use_the_private_store():
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        with redlatch.lock("orders/42"), pytest.raises(redlatch.LockHeld):
            pool.submit(shipping.ship, 42).result()
"""


@pytest.mark.unix
def test_examples_pass_twice_without_the_configured_store(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDLATCH_URL", "invalid:")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    recipes.write_files((REPOSITORY / "docs/testing.md").read_text(encoding="utf-8"))
    recipes.write("test_application.py", APPLICATION_TESTS)
    command = [sys.executable, "-m", "pytest", "--basetemp=temporary files"]
    for _ in range(2):
        result = subprocess.run(command, stdout=subprocess.PIPE, text=True)
        assert "6 passed" in result.stdout, result.stdout


def test_close_empties_the_store_in_memory():
    redlatch.configure("mem:")
    assert redlatch.mark("seen", every=3600)
    assert not redlatch.mark("seen", every=3600)
    redlatch.close()
    assert redlatch.mark("seen", every=3600)
