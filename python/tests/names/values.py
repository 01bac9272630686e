"""The values that both sets of cases are built from."""

import argparse
import dataclasses
from collections.abc import Callable
from typing import Any

import django
import pydantic
from django.conf import settings
from django.utils.functional import SimpleLazyObject

settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
)
django.setup()

Make = Callable[[int], Any]


class Cases(dict[str, tuple[Make, Make | None]]):
    """The functions that make each case's values, by the name of the case."""

    def add(self, name: str, make: Make, copy: Make | None = None) -> None:
        """make(1) and make(2) differ. copy(1) equals make(1), but is built in another way."""
        assert name not in self, name
        self[name] = make, copy

    def nest(self, wrappers: dict[str, Callable[[Any], Any]], leaves: dict[str, Make]) -> None:
        """Add a case for each leaf in each wrapper."""
        for outer, wrap in wrappers.items():
            for inner, make in leaves.items():
                self.add(f"{outer} of {inner}", lambda n, wrap=wrap, make=make: wrap(make(n)))


class Plain:  # it has the default repr
    def __init__(self, id):
        self.id = id


@dataclasses.dataclass
class Box:
    item: object


@dataclasses.dataclass
class Login:
    user: str
    token: str = dataclasses.field(repr=False)


def tags(n):
    return {*"abcdefg", str(n)}


def typed(n):
    return f"hotel *** <a at 0x7f3a2c001f40> {n}"


class Model(pydantic.BaseModel):
    item: Any


def printing(text, **attributes):
    kind = type("Own", (), {"__repr__": text})
    value = kind()
    vars(value).update(attributes)
    return value


@dataclasses.dataclass
class Node:
    name: str
    tags: dict
    peers: list = dataclasses.field(default_factory=list, repr=False, compare=False)


def cluster(n, size):
    nodes = [Node(f"n{n}.{i}", {"zone": "a"}) for i in range(size)]
    for i, node in enumerate(nodes):
        node.peers = nodes[max(i - 12, 0) : i] + nodes[i + 1 : i + 12]
    return nodes[0]


def secret(n):
    return pydantic.SecretStr(f"k{n}")


def hidden_field(n):
    return Login("ann", f"k{n}")


LEAVES = {
    "int": lambda n: n,
    "typed text": typed,
    "default repr": Plain,
    "secret": secret,
    "set": tags,
    "hidden field": hidden_field,
}
COMMON_WRAPPERS = {
    "list": lambda v: [v],
    "argparse.Namespace": lambda v: argparse.Namespace(k=v),
    "SimpleLazyObject": lambda v: SimpleLazyObject(lambda: v),
}
