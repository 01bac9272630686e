"""Orders the sets in a text, because the hashes of strings differ between processes."""

import re
from collections.abc import Iterable, Set
from contextlib import suppress
from typing import Any

from ._kinds import SCALARS
from ._printout import Printout

_OPENING = re.compile(r"\{[^{}]*")  # a brace and the text up to the next one


def ordered_text(printout: Printout) -> str:
    """Return the text with the elements of each set in the order that every process uses."""
    if "{" not in printout.text:
        return printout.text
    replacements = {}
    for part in printout.parts:
        if issubclass(type(part), (set, frozenset)):
            with suppress(Exception):  # a set that is not printed may change, or fail to print
                replacements[_braces(map(repr, part))] = _braces(_ordered_elements(part))
    return _replace(printout.text, replacements) if replacements else printout.text


def _ordered_elements(elements: Set[Any]) -> Iterable[str]:
    if all(isinstance(element, int) for element in elements):
        # Their usual order is the same in every process, unless insertions collided.
        return map(repr, set(sorted(elements)))  # noqa: C414
    return sorted(map(_ordered_repr, elements))


def _ordered_repr(value: object) -> str:
    return repr(value) if type(value) in SCALARS else ordered_text(Printout(value, repr(value)))


def _braces(elements: Iterable[str]) -> str:
    return "{" + ", ".join(elements) + "}"


def _replace(text: str, replacements: dict[str, str]) -> str:
    """Replace the outermost sets in one pass over the text."""
    lengths: dict[str, set[int]] = {}  # of the sets that have each opening
    for printed in replacements:
        lengths.setdefault(_OPENING.findall(printed)[0], set()).add(len(printed))

    pieces: list[str] = []
    end = 0  # of the last set that was replaced
    for opening in _OPENING.finditer(text):
        start = opening.start()
        if start < end:
            continue
        candidates = (text[start : start + length] for length in lengths.get(opening[0], ()))
        if found := max(filter(replacements.__contains__, candidates), key=len, default=""):
            pieces += text[end:start], replacements[found]
            end = start + len(found)
    return "".join(pieces) + text[end:]
