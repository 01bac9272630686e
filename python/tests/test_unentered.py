"""A block that is used as a condition or as a lock object."""

import asyncio
import contextlib
import gc
import pickle
import subprocess
import sys
from typing import Protocol, runtime_checkable

import pytest

import redlatch

# Each kind of block, by the call that its user may have meant.
BLOCKS = {
    "redlatch.acquire(": lambda: redlatch.lock("job"),
    "redlatch.acquire_all(": lambda: redlatch.lock_all(["a", "b"]),
    "redlatch.mark(": lambda: redlatch.once("job", every=3600),
}

MISTAKES = [
    "if new(): work()",
    "if not new(): work()",
    "acquired = new()\nif acquired: work()",
    "if acquired := new(): work()",
    "if new() or work(): work()",
    "while not new(): work()",
    "new() and work()",
    "work() if new() else None",
    "assert new()",
    "first = bool(new())",
    "[item for item in range(3) if new()]",
]

CORRECT_PROGRAMS = [
    "new()",
    "with new() or nullcontext(): work()",
    "unused = new() or nullcontext()",
    "unused = None or new() or nullcontext()",
    f"unused = new() or [{'work(), ' * 200}]",
    "lock = new()\nwith lock if lock else nullcontext(): work()",
    "lock = new()\nif lock and lock:\n with lock: work()",
    "lock = new()\nwith lock: assert lock",
    "lock = new()\nwith lock: work()\nassert lock",
    "lock = new()\nif lock is not None: work()",
    "lock = new()\nif lock: lock(work)",
    "lock = new()\nlock(work)\nassert lock",
    "lock = new()\nif lock: asyncio.run(enter(lock))",
    "with ExitStack() as stack:\n for lock in filter(None, [new()]): stack.enter_context(lock)",
    "lock = new()\nwith new(), suppress(redlatch.LockHeld):\n if lock:\n  with lock: work()",
    "lock = new()\nif lock:\n with suppress(KeyError), lock: raise KeyError",
    "if redlatch.mark('seen', every=3600): work()",
    "if held := redlatch.acquire('job'): held.release()",
]


async def enter(block):
    async with block:
        pass


def execute(source, new):
    """Run a program, and drop its variables."""
    modules = {"asyncio": asyncio, "redlatch": redlatch}
    variables = {**vars(contextlib), **modules, "enter": enter, "new": new, "work": lambda: None}
    exec(compile(source, "program.py", "exec"), variables)
    variables.clear()


@pytest.mark.parametrize("source", MISTAKES)
def test_condition_warns_once_with_its_line_and_the_right_call(source, caplog):
    for call, new in BLOCKS.items():
        caplog.clear()
        execute(source, new)
        execute(source, new)
        [message] = [each for each in caplog.messages if "program.py" in each]
        assert message.startswith(f"program.py:{len(source.splitlines())}: ")
        assert "always true" in message and call in message


def test_correct_programs_do_not_warn(caplog):
    for source in CORRECT_PROGRAMS:
        execute(source, lambda: redlatch.lock("job", wait=0))
        assert "program.py" not in caplog.text, source
    gc.collect()
    assert "program.py" not in caplog.text


def test_block_in_a_global_variable_warns_at_exit(start):
    child = start("""
import logging, sys
logging.basicConfig(stream=sys.stdout)
acquired = redlatch.lock("job")
if acquired:
    say("ran")
""")
    ran, warning = child.finish()
    assert ran == "ran" and "always true" in warning


def test_block_can_be_tested_during_shutdown():
    program = """
import os, redlatch

class Worker:
    def __init__(self):
        self.lock = redlatch.lock("job")

    def __del__(self, write=os.write):
        if self.lock:
            write(1, b"cleaned up")

worker = Worker()
"""
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert result.stdout == b"cleaned up", result.stderr


def test_tested_block_can_be_pickled():
    block = redlatch.Client().lock("job")
    assert block
    assert repr(pickle.loads(pickle.dumps(block))) == repr(block)
    block(print)  # cancels the warning


@pytest.mark.parametrize("call", BLOCKS)
def test_acquire_names_the_right_call(call):
    @runtime_checkable
    class Acquirable(Protocol):
        def acquire(self): ...

    block = BLOCKS[call]()
    with pytest.raises(AttributeError) as raised:
        block.acquire()
    assert call in str(raised.value)
    assert not isinstance(block, Acquirable)
    with pytest.raises(AttributeError, match="has no attribute 'other'"):
        block.other()
