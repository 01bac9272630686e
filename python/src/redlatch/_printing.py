"""Checks that the printed form of an argument can identify it in a name."""

import dataclasses
import os
import re
import sys
from collections.abc import Iterable, Iterator, Set
from typing import Any

# As in the default repr. Windows prints every digit of a pointer, in upper case.
_POINTER_DIGITS = len(f"{sys.maxsize:x}")
_ADDRESS = re.compile(rf"<.* at 0x([0-9a-f]+|[0-9A-F]{{{_POINTER_DIGITS}}})\b.*>")

_PLACEHOLDER = re.compile(
    r"""(
        (?<![\w*]) \*{3,} (?![\w*])         # a masked secret
        | [<\[] (?i:redacted|hidden) [>\]]
        | remaining\ elements\ truncated    # a long Django queryset
        | <[\w.]*Request\b.*                # a web request, which omits its user
          \b(?:GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)\b
    )""",
    re.VERBOSE,
)


def stabilize(value: object, converted: object) -> object:
    """Return the converted value in a form that prints the same in every process, or reject it."""
    if isinstance(value, (str, bytes, int)):
        return converted
    original = text = format(converted)
    if _ADDRESS.search(text):
        raise TypeError(
            f"a {type(value).__name__} has no stable text for a lock name: "
            "use an attribute, as in {order.id}"
        )
    if "{" in text:
        text = _order_sets(value, text)
    return converted if text == original else text


def _order_sets(value: object, text: str) -> str:
    """Order the elements of the value's sets in text. String hashes differ between processes."""
    for found in _sets(value, set()):
        if all(isinstance(element, int) for element in found):
            # Their usual order is the same in every process, unless insertions collided.
            elements = list(map(repr, set(sorted(found))))  # noqa: C414
        else:
            elements = sorted(_order_sets(element, repr(element)) for element in found)
        text = text.replace(_braces(map(repr, found)), _braces(elements))
    return text


def _braces(elements: Iterable[str]) -> str:
    return "{" + ", ".join(elements) + "}"


def _sets(value: Any, seen: set[int]) -> Iterator[Set[Any]]:
    """Yield the outermost sets in a value's containers and dataclasses."""
    if id(value) in seen:
        return
    seen.add(id(value))
    if isinstance(value, (set, frozenset)):
        yield value
        return
    for part in _parts(value):
        yield from _sets(part, seen)


def _parts(value: Any) -> Iterable[object]:
    """Return the contents of a container or a dataclass."""
    if isinstance(value, dict):
        return [*value, *value.values()]
    if isinstance(value, (list, tuple, set, frozenset)):
        return value
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    return ()


def require_visible(value: object, text: str) -> None:
    """Raise TypeError if the text of a value hides what distinguishes it from other values."""
    if _hides(value, text, set()):
        raise TypeError(
            f"a {type(value).__name__} hides its contents when printed, so different values would "
            "have the same name: use an attribute, as in {user.id}, or pass a hash of a secret"
        )


def _hides(value: Any, text: str, seen: set[int]) -> bool:
    """Report whether the value, or a part of it, is abbreviated in the text of the whole."""
    if type(value) in (str, bytes, int, float) or id(value) in seen:
        return False
    seen.add(id(value))
    if _omits_field(value, text):
        return True
    is_model = hasattr(type(value), "model_fields")  # pydantic
    parts = vars(value).values() if is_model else _parts(value)
    if any(_hides(part, text, seen) for part in parts):
        return True
    if hasattr(type(value), "__array__"):  # NumPy and pandas abbreviate large values
        return "..." in text and "..." in str(value)
    if not _PLACEHOLDER.search(text):
        return False
    for own_text in str(value), repr(value):
        found = _PLACEHOLDER.search(own_text)
        if found and own_text in text and not _holds_text(value, found[1]):
            return True
    return False


def _omits_field(value: Any, text: str) -> bool:
    """Report whether the text lists the fields of a record, except for one with repr=False."""
    if dataclasses.is_dataclass(value):
        shown = {field.name: field.repr for field in dataclasses.fields(value) if field.compare}
    else:
        fields = getattr(type(value), "model_fields", {})
        shown = {name: getattr(field, "repr", True) for name, field in fields.items()}
    if all(shown.values()):
        return False
    return all((f"{name}=" in text) == bool(is_shown) for name, is_shown in shown.items())


def _holds_text(value: object, text: str) -> bool:
    """Report whether the text is the value's own data, as in a title or a path with asterisks."""
    if isinstance(value, str):
        return text in value
    if isinstance(value, os.PathLike):
        return True
    attributes = getattr(value, "__dict__", {}).values()
    plain = [each for each in attributes if isinstance(each, (str, list, tuple, dict))]
    return any(text in repr(part) for part in [*_parts(value), *plain])
