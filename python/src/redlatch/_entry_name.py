"""Gives each call of a cached function a valid name that no other call has.

A call keeps the plain result of its template if that is valid, and if splitting it at the
template's literals returns the call's fields. A name has only one such split, so only one call can
keep it. Any other call gets a hash of its fields, as does one whose plain name looks like a hash.

The annotations of the parameters guide the split. A wrong annotation changes only which call keeps
the plain name.
"""

import datetime
import hashlib
import re
import uuid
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
_DATE = r"\d{4}-\d\d-\d\d"
_ANY_FIELD = rf"({_UUID}|{_DATE}(?: {_TIME})?|{_TIME}|.+?|)"

# How the values of some types print.
_PRINTED_FORMS: dict[object, str] = {
    int: r"0|-?[1-9][0-9]*?",
    float: r"-?(?:[0-9]+(?:\.[0-9]+)?(?:e[+-][0-9]+)?|inf|nan)",  # the annotation allows an int
    bool: "True|False",
    type(None): "None",
    uuid.UUID: _UUID,
    datetime.date: _DATE,
    datetime.datetime: f"{_DATE} {_TIME}",
}

_PADDING = re.compile(r"(?:(?P<fill>.)?(?P<align>[<>^]))?(?P<zero>0)?[1-9]", re.DOTALL)


class EntryNames:
    """The names of one function's entries."""

    def __init__(self, template: Template) -> None:
        self._template = template
        annotations = template.annotated_types()
        specific = map(_specific_pattern, template.specs, annotations)
        self._patterns = [
            _pattern(template.literals, list(specific)),
            _pattern(template.literals, [_ANY_FIELD] * len(annotations)),
        ]
        self._shared_texts = list(map(_shared_texts, annotations))

    def format(
        self, args: tuple[object, ...], kwargs: Mapping[str, object], partial: bool = False
    ) -> str:
        """Return the name for a call. With partial, it needs only the arguments that it uses."""
        fields = self._template.fill(args, kwargs, partial)
        for field in fields:
            _printing.require_visible(field.value, field.text)
        lookalikes = list(map(_lookalike, fields, self._shared_texts))
        name = self._template.join(fields)
        if not any(lookalikes) and _is_plain(name) and self._splits_into(name, fields):
            return name
        literals = self._template.literals
        texts = [field.text for field in fields]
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


def _shared_texts(allowed: tuple[object, ...]) -> re.Pattern[str]:
    """Return a pattern for the texts that a str has in common with a field's other values."""
    others = [form for kind, form in _PRINTED_FORMS.items() if kind in allowed and str in allowed]
    return re.compile("|".join(["None", *others]))


def _lookalike(field: Field, shared_texts: re.Pattern[str]) -> str:
    """Return the value's repr if its text belongs to another value, which keeps the plain name."""
    return ascii(field.converted) if _is_lookalike(field, shared_texts) else ""


def _is_lookalike(field: Field, shared_texts: re.Pattern[str]) -> bool:
    value = field.converted
    if field.spec == ESCAPE:  # the name for a text must equal its escape
        is_text = isinstance(value, (str, bytes))
        return not is_text and bool(shared_texts.fullmatch(format(value)))
    if not isinstance(value, str):
        return False
    if isinstance(field.value, str) and shared_texts.fullmatch(value):
        return True
    padding = _PADDING.match(field.spec)
    if not padding:
        return False
    fill = padding["fill"] or padding["zero"] or " "
    padded_left = padding["align"] in (">", "^") and value.startswith(fill)
    padded_right = padding["align"] != ">" and value.endswith(fill)
    return padded_left or padded_right


def _specific_pattern(spec: str, allowed: tuple[object, ...]) -> str:
    """Return the pattern of a field, as far as its format or its annotation limits the text."""
    if spec:
        return _fixed_width(spec) or _ANY_FIELD
    forms = [form for kind, form in _PRINTED_FORMS.items() if kind in allowed]
    knows_every_type = bool(allowed) and len(forms) == len(allowed)
    return f"({'|'.join(forms)})" if knows_every_type else _ANY_FIELD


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
