"""A block that is used as a condition or as a lock object."""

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
    "new() or work()",
    "work() if new() else None",
    "assert new()",
    "first = bool(new())",
    "[item for item in range(3) if new()]",
]


@pytest.mark.parametrize("source", MISTAKES)
def test_condition_raises_with_the_right_call(source):
    for call, new in BLOCKS.items():
        with pytest.raises(TypeError, match=r"is not a condition.*use `is None`") as raised:
            exec(source, {"new": new, "work": pytest.fail})
        assert call in str(raised.value)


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
