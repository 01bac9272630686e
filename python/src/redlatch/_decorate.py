"""Wraps functions in blocks whose names are built from the arguments."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import re
import string
import sys
from collections.abc import Callable, Iterable, Iterator, Set
from typing import Any

from . import _validate
from ._claim import Claim

# As in the default repr. Windows prints every digit of a pointer, in upper case.
_POINTER_DIGITS = len(f"{sys.maxsize:x}")
_ADDRESS = re.compile(rf"<.* at 0x([0-9a-f]+|[0-9A-F]{{{_POINTER_DIGITS}}})\b.*>")


def decorate(
    function: Callable[..., Any],
    template: Claim,
    new_block: Callable[[Claim], Any],
    on_return: Callable[[Any, object], None],
) -> Callable[..., Any]:
    """Return a function that runs each call in a new block, and passes its result to on_return."""
    check_function(
        function, "a generator would run without the lock: use a with statement inside it"
    )
    format_claim = _claim_formatter(template, function)

    def call(*args: Any, **kwargs: Any) -> Any:
        with new_block(format_claim(*args, **kwargs)) as held:
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                result.close()
                raise TypeError("the returned coroutine would run without the lock: use async def")
            on_return(held, result)
            return result

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        async with new_block(format_claim(*args, **kwargs)) as held:
            result = await function(*args, **kwargs)
            on_return(held, result)
            return result

    return functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call)


def check_function(function: Callable[..., Any], generator_error: str) -> None:
    """Raise TypeError for anything that cannot be decorated."""
    if isinstance(function, (type, staticmethod)) or not callable(function):
        raise TypeError(
            f"cannot decorate a {type(function).__name__}: decorate the function itself"
        )
    for layer in (function, inspect.unwrap(function)):
        if inspect.isgeneratorfunction(layer) or inspect.isasyncgenfunction(layer):
            raise TypeError(generator_error)


def _claim_formatter(template: Claim, function: Callable[..., Any]) -> Callable[..., Claim]:
    """Return a function that formats a claim's name and slot with the arguments of a call."""
    format_name = name_formatter(template.name, function)
    format_slot = name_formatter(template.fields.get("slot", ""), function)
    format_names = [name_formatter(name, function) for name in template.fields.get("names", ())]

    def format_claim(*args: Any, **kwargs: Any) -> Claim:
        if names := sorted({_validate.name("name", f(*args, **kwargs)) for f in format_names}):
            return template._replace(name=names[0], fields={**template.fields, "names": names})
        name = _validate.name("name", format_name(*args, **kwargs))
        fields = template.fields
        if "slot" in fields:
            fields = {**fields, "slot": _validate.name("slot", format_slot(*args, **kwargs))}
        return template._replace(name=name, fields=fields)

    return format_claim


def name_formatter(
    template: str, function: Callable[..., Any], partial: bool = False
) -> Callable[..., str]:
    """Return a function that formats the template with a call's arguments, or some of them."""
    fields = [field for _, field, _, _ in string.Formatter().parse(template) if field is not None]
    if not fields:
        name = template.format()
        return lambda *args, **kwargs: name

    signature = _signature(function)
    parameters = [re.split(r"[.\[]", field)[0] for field in fields]
    for field, parameter in zip(fields, parameters, strict=True):
        if parameter not in signature.parameters:
            raise ValueError(
                f"{{{field}}} in {template!r} is not a parameter of the function: "
                "name a parameter, or double the braces"
            )

    # Only a call binds the instance, so here the first argument would silently replace it.
    first = next(iter(signature.parameters))
    needs_keywords = partial and first in ("self", "cls") and first not in parameters

    def format_name(*args: Any, **kwargs: Any) -> str:
        if args and needs_keywords:
            raise TypeError(f"{template!r} belongs to a method: pass its arguments by keyword")
        bound = (signature.bind_partial if partial else signature.bind)(*args, **kwargs)
        bound.apply_defaults()
        if partial and (missing := [p for p in parameters if p not in bound.arguments]):
            raise TypeError(f"{template!r} needs the argument {missing[0]}: pass it by keyword")
        return _NameFormatter().vformat(template, (), bound.arguments)

    return format_name


def _signature(function: Callable[..., Any]) -> inspect.Signature:
    """Return the signature, even if an annotation names something that is not defined."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


class _NameFormatter(string.Formatter):
    """Gives a value the same text in every process, or rejects it."""

    def convert_field(self, value: Any, conversion: str | None) -> Any:
        converted = super().convert_field(value, conversion)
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
    parts: Iterable[object] = ()
    if isinstance(value, (set, frozenset)):
        yield value
    elif isinstance(value, dict):
        parts = [*value, *value.values()]
    elif isinstance(value, (list, tuple)):
        parts = value
    elif dataclasses.is_dataclass(value):
        parts = [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    for part in parts:
        yield from _sets(part, seen)
