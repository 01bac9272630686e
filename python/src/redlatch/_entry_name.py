"""Gives each call of a cached function a valid name that no other call has.

A call keeps the plain result of its template if that is valid, and if splitting it at the
template's literals returns the call's fields. A name has only one such split, so only one call can
keep it. Any other call gets a hash of its fields, as does one whose plain name looks like a hash.
"""

import datetime
import hashlib
import re
from collections.abc import Mapping

from . import _printing, _validate
from ._template import ESCAPE, Field, Template

_HASH_MARKER = "#args="
_HASH_DIGITS = 40
_HASHED = re.compile(rf"{_HASH_MARKER}[0-9a-f]{{{_HASH_DIGITS}}}")
_PREFIX = re.compile(r"(?:[\w.:-]/?)+", re.ASCII)
_MAX_PREFIX = 32

# A field ends at the first separator, except that a UUID, a date or a time stays whole.
_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_TIME = r"\d\d:\d\d:\d\d(?:\.\d+)?(?:[+-]\d\d:\d\d)?"
_ANY_FIELD = rf"({_UUID}|\d{{4}}-\d\d-\d\d(?: {_TIME})?|{_TIME}|.+?|)"

_PADDING = re.compile(r"(?:(?P<fill>.)?(?P<align>[<>^]))?(?P<zero>0)?[1-9]", re.DOTALL)


class EntryNames:
    """The names of one function's entries."""

    def __init__(self, template: Template) -> None:
        self._template = template
        specs = template.specs
        self._patterns = [
            _pattern(template.literals, [_fixed_width(spec) or _ANY_FIELD for spec in specs]),
            _pattern(template.literals, [_ANY_FIELD] * len(specs)),
        ]

    def format(
        self, args: tuple[object, ...], kwargs: Mapping[str, object], partial: bool = False
    ) -> str:
        """Return the name for a call. With partial, it needs only the arguments that it uses."""
        fields = self._template.fill(args, kwargs, partial)
        has_lookalike = False
        for field in fields:
            _printing.require_visible(field.value, field.text)
            has_lookalike |= _is_lookalike(field)
        name = self._template.join(fields)
        if not has_lookalike and _is_plain(name) and self._splits_into(name, fields):
            return name
        literals = self._template.literals
        texts = [field.text for field in fields]
        lookalikes = [ascii(field.converted) if _is_lookalike(field) else "" for field in fields]
        return hashed(literals[0], *literals, *texts, *lookalikes)

    def _splits_into(self, name: str, fields: list[Field]) -> bool:
        if len(fields) < 2:
            return True
        for pattern in self._patterns:
            if match := pattern.fullmatch(name):
                return match.groups() == tuple(field.text for field in fields)
        return False


def hashed(prefix: str, *parts: str) -> str:
    """Return a name that identifies the parts. It begins with the harmless start of the prefix."""
    encoded = [part.encode(errors="surrogatepass") for part in parts]
    digest = hashlib.sha256(b"\xff".join(encoded)).hexdigest()  # UTF-8 never has that byte
    start = _PREFIX.match(prefix[:_MAX_PREFIX])
    return f"{start[0] if start else ''}{_HASH_MARKER}{digest[:_HASH_DIGITS]}"


def _is_plain(name: str) -> bool:
    try:
        _validate.name("name", name)
    except ValueError:
        return False
    return not _HASHED.search(name)


def _is_lookalike(field: Field) -> bool:
    """Report whether the field's text belongs to another value, which keeps the plain name."""
    value = field.converted
    if field.spec == ESCAPE:
        return value is None  # the text "None" must equal its escape
    if not isinstance(value, str):
        return False
    if value == "None" and isinstance(field.value, str):
        return True
    padding = _PADDING.match(field.spec)
    if not padding:
        return False
    fill = padding["fill"] or padding["zero"] or " "
    padded_left = padding["align"] in (">", "^") and value.startswith(fill)
    padded_right = padding["align"] != ">" and value.endswith(fill)
    return padded_left or padded_right


def _fixed_width(spec: str) -> str | None:
    """Return the pattern of a field such as {month:02d} or {day:%Y/%m/%d}."""
    if width := re.fullmatch(r"0(\d+)d?", spec):
        return rf"(\d{{{width[1]}}})"
    if re.fullmatch(r"(%[YymdHMS][^%{]*)+", spec):
        sample = format(datetime.datetime(2000, 1, 1), spec)
        return "(" + re.sub(r"\d", r"\\d", re.escape(sample)) + ")"
    return None


def _pattern(literals: list[str], fields: list[str]) -> re.Pattern[str]:
    pairs = zip(literals, [*fields, ""], strict=True)
    return re.compile("".join(re.escape(literal) + field for literal, field in pairs))
