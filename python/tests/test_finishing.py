"""Releasing a lock and stopping its work import nothing and open no file.

Each case runs in a new interpreter, which has imported only what the case needs.
"""

import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import redlatch
from support import command, is_held, until

pytestmark = pytest.mark.unix

# A case calls fail() once it holds the lock "x". The program keeps its error, as a task would.
PROGRAM = """
import os, resource, sys, time
link, fault = sys.argv[1:]
sys.path.insert(0, os.path.dirname(link))
import redlatch
from redlatch import lock, lock_all, once

accesses, failing, LONG = [], False, 3600

def audit(event, arguments):
    if failing and event in ("import", "open", "os.listdir"):
        accesses.append(f"{{event}} {{arguments[0]}}")

def fail(error=None):
    global failing
    if fault == "no descriptors":
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
    elif os.path.islink(link):
        os.remove(link)
    failing = True
    if error:
        raise error

def await_break():
    fail()
    print("break", flush=True)
    return LONG

def report(result):
    global failing
    failing = False
    print(type(result).__name__, *accesses, flush=True)
    sys.stdin.read()
    os._exit(0)

sys.addaudithook(audit)
"""

SYNCHRONOUS = """
def case():
{source}

try:
    report(case())
except Exception as error:
    report(error)
"""

# The loop keeps running, because its end would release the lock.
ASYNCHRONOUS = """
import asyncio

async def case():
{source}

async def main():
    try:
        result = await case()
    except Exception as error:
        result = error
    await asyncio.sleep(0)
    report(result)

asyncio.run(main())
"""

# Each case has the type of its result or error. One that loses its lock has a short TTL, because
# a thread without descriptors learns of a loss only when its trust ends.
CASES = {
    "with": ("with lock('x'): fail()", "NoneType"),
    "with, error": ("with lock('x'): fail(KeyError())", "KeyError"),
    "with, interrupted": (
        "with lock('x', ttl=2, on_lost='interrupt'): time.sleep(await_break())",
        "LockLost",
    ),
    "with, failing callbacks": (
        """
        lost = []
        redlatch.configure(on_event=lambda event: failing and 1 / 0)
        with lock('x', ttl=2, on_lost=lambda held: lost.append(held) or 1 / 0):
            await_break()
            while not lost:
                time.sleep(0.01)
        """,
        "LockLost",
    ),
    "with, dropped": ("block = lock('x'); block.__enter__(); fail(); del block", "NoneType"),
    "async with, error": ("async with lock('x'): fail(KeyError())", "KeyError"),
    "async with, canceled": (
        "async with lock('x', ttl=2): await asyncio.sleep(await_break())",
        "LockLost",
    ),
    "async with, dropped": (
        "block = lock('x'); await block.__aenter__(); fail(); del block",
        "NoneType",
    ),
    "lock_all": ("async with lock_all(['x', 'y']): fail(KeyError())", "KeyError"),
    "once, invalid result": ("return once('x', every=60)(lambda: fail() or {1})()", "set"),
    "detach": (
        """
        held = await redlatch.acquire_async('x', ttl=2)
        fail()
        return await held.detach_async()
        """,
        "str",
    ),
    "close": ("redlatch.acquire('x'); fail(); redlatch.close()", "NoneType"),
    "mutex": ("with redlatch.mutex('x'): fail(KeyError())", "KeyError"),
    "elect, error": ("redlatch.elect('x', lambda held: fail(KeyError()))", "KeyError"),
    "elect, second term": (
        """
        def lead(held):
            return 1 if failing else time.sleep(await_break())
        return redlatch.elect('x', lead, ttl=2)
        """,
        "int",
    ),
    "elect_async, second term": (
        """
        async def lead(held):
            if not failing:
                await asyncio.wait([asyncio.create_task(asyncio.sleep(await_break()))])
            return 1
        return await redlatch.elect_async('x', lead, ttl=2)
        """,
        "int",
    ),
    "fill, failing keep_for": (
        "return redlatch.fill('x', lambda: fail() or 'v', keep=60, keep_for=lambda _: 1 / 0)",
        "str",
    ),
    "fill, changed value": (
        """
        class Cache(dict):
            def set(self, key, value, seconds):
                self[key] = value
        async def load():
            return fail() or (1,)
        return await redlatch.fill_async('x', load, keep=60, cache=Cache())
        """,
        "list",
    ),
    "fill, stale value": (
        """
        class Cache(dict):
            def set(self, key, value, seconds):
                if seconds > 60:  # the value is stale at once
                    self[key] = value
        options = dict(keep=60, stale=LONG, cache=Cache())
        redlatch.fill('x', lambda: 1, **options)
        value = redlatch.fill('x', lambda: fail(KeyError()), **options)
        return value if failing else None
        """,
        "int",
    ),
    "redis_py": (
        """
        import redis, redlatch.redis_py
        client = redis.Redis.from_url(os.environ['REDLATCH_URL'])
        key = os.environ['REDLATCH_NAMESPACE']
        try:
            with redlatch.redis_py.Lock(client, key, timeout=LONG):
                fail(KeyError())
        finally:
            assert not client.exists(key)
        """,
        "KeyError",
    ),
}

# Python tries to read the source lines of a traceback or a warning, and omits them if it cannot.
PRINTING_SOURCE = (
    "with, failing callbacks",
    "elect, error",
    "fill, changed value",
    "fill, stale value",
)

# These wait for a lease or import a large library.
# The quick case "async with, canceled" also loses its lock.
SLOW = (
    "with, interrupted",
    "with, failing callbacks",
    "detach",
    "elect, second term",
    "elect_async, second term",
    "redis_py",
)


@pytest.fixture(scope="module")
def link(tmp_path_factory):
    """The path of the programs' package. All share it, and so share their bytecode."""
    return tmp_path_factory.mktemp("release") / "redlatch"


@pytest.mark.parametrize(
    "fault", ["no descriptors", pytest.param("package removed", marks=pytest.mark.proof)]
)
@pytest.mark.parametrize(
    "case",
    [pytest.param(case, marks=pytest.mark.proof) if case in SLOW else case for case in CASES],
)
def test_finishing_needs_no_file(case, fault, link, redis_url, name, monkeypatch):
    source, expected = CASES[case]
    is_asynchronous = "async " in source or "await " in source
    body = textwrap.indent(textwrap.dedent(source), "    ")
    program = (PROGRAM + (ASYNCHRONOUS if is_asynchronous else SYNCHRONOUS)).format(source=body)
    monkeypatch.setenv("REDLATCH_URL", redis_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", name)
    link.unlink(missing_ok=True)
    link.symlink_to(Path(redlatch.__file__).parent)

    arguments = [sys.executable, "-c", program, link, fault]
    pipe = subprocess.PIPE
    with subprocess.Popen(arguments, stdin=pipe, stdout=pipe, text=True) as child:
        try:
            line = child.stdout.readline()
            if line == "break\n":
                command("break", "x", "--yes", "--now", "--reason", "test")
                line = child.stdout.readline()
            result, *accesses = line.split()
            assert result == expected
            assert case in PRINTING_SOURCE or accesses == []
            until(lambda: not any(is_held(lock) for lock in ("x", "y", "x@fill")))
        finally:
            child.kill()


def test_warning_is_printed_by_a_program_without_logging():
    program = """
        import sys, redlatch
        redlatch.configure(on_event=lambda event: event.kind == "released" and 1 / 0)
        redlatch.acquire("100%").release()
        assert "logging" not in sys.modules
    """
    arguments = [sys.executable, "-c", textwrap.dedent(program)]
    lines = subprocess.run(
        arguments, capture_output=True, text=True, check=True
    ).stderr.splitlines()
    assert lines[:2] == ["on_event failed for lock '100%'", "Traceback (most recent call last):"]
    assert lines[-1] == "ZeroDivisionError: division by zero"


def test_warning_reaches_a_file_that_has_replaced_stderr(tmp_path):
    program = """
        import os, sys, redlatch
        sys.stderr = open("log", "w")
        redlatch._log.warning("lock %r was lost", "x")
        os._exit("logging" in sys.modules)
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(program)], cwd=tmp_path, check=True)
    assert (tmp_path / "log").read_text() == "lock 'x' was lost\n"
