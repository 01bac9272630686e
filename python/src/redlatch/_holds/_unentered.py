"""Warns of a block that is used as a condition, as in `if redlatch.once(...):`."""

from __future__ import annotations

import dis
import functools
import weakref
from collections.abc import Callable
from types import CodeType, FrameType

from .. import _log

# The instructions that test the left side of `or`: up to Python 3.11, in 3.12, and since 3.13.
# Each has the index of the instruction that calls __bool__.
_OR_OPERATORS = (
    (["JUMP_IF_TRUE_OR_POP"], 0),
    (["COPY", "POP_JUMP_IF_TRUE"], 1),
    (["COPY", "TO_BOOL", "POP_JUMP_IF_TRUE"], 1),
)


def warn_when_dropped(
    block: object, test: FrameType | None, function: str, remedy: str
) -> Callable[[], object] | None:
    """Schedule the warning for a block that a frame is testing. The result cancels the warning."""
    if test is None or _selects_value(test.f_code, test.f_lasti):
        return None
    message = (
        f"{test.f_code.co_filename}:{test.f_lineno}: the result of {function} is always true, "
        f"and it locked nothing because it was never entered: {remedy}"
    )
    return weakref.finalize(block, _log.warning_once, message).detach


@functools.lru_cache
def _selects_value(code: CodeType, offset: int) -> bool:
    """Report whether the test is like `lock or nullcontext()`, whose result need not be used."""
    instructions = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
    names = [each.opname for each in instructions]
    current = sum(each.offset < offset for each in instructions)
    return any(names[current - index :][: len(form)] == form for form, index in _OR_OPERATORS)
