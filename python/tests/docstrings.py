"""Reads the public docstrings, whose format verify/site/python_entry.py describes."""

import inspect
import re
import typing
from typing import NamedTuple

import redlatch
import redlatch.redis_py
import redlatch.testing


class Argument(NamedTuple):
    """An item of Args that has a type. The default of a required argument is None."""

    type: str
    text: str
    default: str | None


def _public_objects():
    for module in redlatch, redlatch.redis_py, redlatch.testing:
        yield module.__name__, module
        for name in module.__all__:
            value = getattr(module, name)
            if callable(value):
                yield f"{module.__name__}.{name}".removeprefix("redlatch."), value
            has_own_methods = module is redlatch and value is not redlatch.Client
            if inspect.isclass(value) and has_own_methods:
                for member, method in vars(value).items():
                    if inspect.isfunction(method) and not member.startswith("_"):
                        yield f"{name}.{member}", method


PUBLIC = dict(_public_objects())


def text(name: str) -> str:
    """Return the docstring of a name such as "lock" or "Held.renew"."""
    return inspect.getdoc(PUBLIC[name])


def examples(name: str) -> list[str]:
    return re.findall(r"^```python\n(.*?)^```", text(name), re.MULTILINE | re.DOTALL)


def items(name: str, section: str) -> list[str]:
    """Return the items of a section such as Args, each as one line."""
    body = text(name).partition(f"\n{section}:")[2].partition("\n\n")[0]
    return [" ".join(item.split()) for item in re.split(r"\n {4}(?=\S)", body)[1:]]


def described(name: str) -> dict[str, Argument]:
    """Return the arguments that a docstring describes in full."""
    pattern = re.compile(r"(\w+) \((.+?)\): (.+) (?:Required|Default: (.+))\.")
    matches = filter(None, map(pattern.fullmatch, items(name, "Args")))
    return {m[1]: Argument(type=m[2], text=m[3], default=m[4]) for m in matches}


def shared(name: str) -> dict[str, str]:
    """Return the name of the entry to which a docstring refers for each other option."""
    owners = {}
    for item in items(name, "Args"):
        if some := re.search(r"As for `(\w+)`:([^.]*)", item):
            owners |= dict.fromkeys(re.findall(r"`(\w+)`", some[2]), some[1])
        elif every := re.search(r"All options of `(\w+)`", item):
            owners |= dict.fromkeys(described(every[1]).keys() - {"name"}, every[1])
    return owners


def parameters(name: str) -> dict[str, inspect.Parameter]:
    """Return what a function accepts, with a parameter for each key of its **options."""
    found = {}
    for parameter in inspect.signature(PUBLIC[name]).parameters.values():
        is_variadic = parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
        if typing.get_origin(parameter.annotation) is typing.Unpack:
            [options] = typing.get_args(parameter.annotation)
            for key, annotation in options.__annotations__.items():
                found[key] = inspect.Parameter(
                    key, parameter.KEYWORD_ONLY, default=None, annotation=annotation
                )
        elif parameter.name != "self" and not is_variadic:
            found[parameter.name] = parameter
    return found
