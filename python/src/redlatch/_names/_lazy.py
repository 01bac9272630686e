"""Evaluates Django's lazy objects, such as request.user, whose repr otherwise shows a function."""

import re
from collections.abc import Callable
from typing import Any

from ._kinds import defines
from ._printout import Printout

# The start of a lazy object's repr. Finding the parts of every value would be slow.
_TRACE = re.compile(r"LazyObject: |: <(?:function|bound method|built-in|class) |: functools\.")
_MAX_DEPTH = 10  # the target of a lazy object can have more of them


def evaluated(printout: Printout, printer: Callable[[Any], str]) -> Printout:
    """Evaluate the lazy objects that the text shows, and return what the value prints then."""
    for _ in range(_MAX_DEPTH):
        has_trace = "<" in printout.text and _TRACE.search(printout.text)
        lazy_parts = list(filter(_is_lazy, printout.parts)) if has_trace else []
        if not lazy_parts:
            break
        for part in lazy_parts:
            lacks_target = type(getattr(part, "_wrapped", None)) is object  # Django's placeholder
            if lacks_target and any(printout.pieces(part, [repr])):
                part._setup()
        # Finding the parts can evaluate the value too, so only its text reveals a change.
        text = printer(printout.value)
        if text == printout.text:
            break
        printout = Printout(printout.value, text)
    return printout


def _is_lazy(part: object) -> bool:
    return defines(type(part), "_setup") and defines(type(part), "_wrapped")
