"""Checks the imports of the code that only Wine, the proofs and the benchmarks run."""

import ast
import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from conftest import UNIX_MODULES
from golang import REPOSITORY

pytestmark = pytest.mark.unix

TESTS = Path(__file__).parent

# Imports the modules in its arguments, and denies them what the tests lack on Windows.
IMPORT_AS_ON_WINDOWS = """
import asyncio, builtins, importlib, pathlib, subprocess, sys, types

tests = {path.stem for path in pathlib.Path().iterdir()}
unix_only = {"fcntl", "grp", "posix", "pty", "pwd", "resource", "syslog", "termios", "tty"}
available = (sys.stdlib_module_names - unix_only) | tests | {"pytest", "redlatch"}
real_import = builtins.__import__

def restricted_import(name, globals=None, *args, **kwargs):
    importer = (globals or {}).get("__name__", "")
    if importer in tests and name == "_winapi":
        return types.ModuleType(name)
    is_missing = importer in tests and name.partition(".")[0] not in available
    if is_missing or name == "redis":  # redlatch.redis_py imports redis
        raise ModuleNotFoundError(f"{importer} imports {name}, which the tests lack on Windows")
    return real_import(name, globals, *args, **kwargs)

builtins.__import__ = restricted_import
subprocess.CREATE_NO_WINDOW = subprocess.CREATE_NEW_PROCESS_GROUP = 0
for module in sys.argv[1:]:
    importlib.import_module(module)
"""


def import_as_on_windows(*modules):
    args = [sys.executable, "-c", IMPORT_AS_ON_WINDOWS, *modules]
    return subprocess.run(args, cwd=TESTS, capture_output=True, text=True, check=False)


def test_modules_that_run_on_windows_need_only_pytest():
    omitted = {f"test_{name}" for name in UNIX_MODULES.split()}
    modules = {path.stem for path in TESTS.glob("test_*.py")} - omitted
    assert "test_windows" in modules
    result = import_as_on_windows("conftest", *sorted(modules))
    assert result.returncode == 0, result.stderr


def test_module_that_needs_a_library_is_noticed():
    assert "which the tests lack on Windows" in import_as_on_windows("test_redis_py").stderr


def test_programs_of_proofs_import_names_that_the_package_has():
    directories = [REPOSITORY / "verify", REPOSITORY / "bench", TESTS / "names"]
    programs = [path for directory in directories for path in directory.rglob("*.py")]
    assert programs
    for program in programs:
        for node in ast.walk(ast.parse(program.read_bytes())):
            if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("redlatch"):
                names = [alias.name for alias in node.names]
                module = importlib.__import__(node.module, fromlist=names)
                assert [name for name in names if not hasattr(module, name)] == [], program
