"""Wraps functions in blocks whose names are built from the arguments."""

from __future__ import annotations

import functools
import inspect
import re
import string
from collections.abc import Callable
from typing import Any

from . import _validate
from ._claim import Claim


def decorate(
    function: Callable[..., Any],
    template: Claim,
    new_block: Callable[[Claim], Any],
    on_return: Callable[[Any, object], None],
) -> Callable[..., Any]:
    """Return a function that runs each call in a new block, and passes its result to on_return."""
    _check_function(function)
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


def _check_function(function: Callable[..., Any]) -> None:
    if isinstance(function, (type, staticmethod)) or not callable(function):
        raise TypeError(
            f"cannot decorate a {type(function).__name__}: decorate the function itself"
        )
    for layer in (function, inspect.unwrap(function)):
        if inspect.isgeneratorfunction(layer) or inspect.isasyncgenfunction(layer):
            raise TypeError(
                "a generator would run without the lock: use a with statement inside it"
            )


def _claim_formatter(template: Claim, function: Callable[..., Any]) -> Callable[..., Claim]:
    """Return a function that formats a claim's name and slot with the arguments of a call."""
    format_name = _formatter(template.name, function)
    format_slot = _formatter(template.fields.get("slot", ""), function)

    def format_claim(*args: Any, **kwargs: Any) -> Claim:
        name = _validate.name("name", format_name(*args, **kwargs))
        fields = template.fields
        if "slot" in fields:
            fields = {**fields, "slot": _validate.name("slot", format_slot(*args, **kwargs))}
        return template._replace(name=name, fields=fields)

    return format_claim


def _formatter(template: str, function: Callable[..., Any]) -> Callable[..., str]:
    """Return a function that formats the template with the arguments of a call."""
    fields = [field for _, field, _, _ in string.Formatter().parse(template) if field is not None]
    if not fields:
        name = template.format()
        return lambda *args, **kwargs: name

    signature = inspect.signature(function)
    for field in fields:
        if re.split(r"[.\[]", field)[0] not in signature.parameters:
            raise ValueError(
                f"{{{field}}} in {template!r} is not a parameter of the function: "
                "name a parameter, or double the braces"
            )

    def format_name(*args: Any, **kwargs: Any) -> str:
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return _NameFormatter().vformat(template, (), bound.arguments)

    return format_name


class _NameFormatter(string.Formatter):
    """Rejects values that print as their address, which would give each process its own lock."""

    def convert_field(self, value: Any, conversion: str | None) -> Any:
        if format(value) == object.__repr__(value):
            raise TypeError(
                f"a {type(value).__name__} has no stable text for a lock name: "
                "use an attribute, as in {order.id}"
            )
        return super().convert_field(value, conversion)
