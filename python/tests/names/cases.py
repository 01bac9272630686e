"""The cases that need only the development tools, and little time."""

import argparse
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import ipaddress
import logging
import pathlib
import re
import threading
import types
import urllib.parse
import uuid
import weakref

import pydantic
import starlette.datastructures
from django.db import connection, models
from django.http import QueryDict
from django.test import RequestFactory
from django.utils.functional import SimpleLazyObject, lazystr
from django.utils.safestring import mark_safe
from values import (
    COMMON_WRAPPERS,
    LEAVES,
    Box,
    Cases,
    Login,
    Plain,
    cluster,
    hidden_field,
    printing,
    secret,
    tags,
    typed,
)

CASES = Cases()
case = CASES.add

# The standard library
Color = enum.Enum("Color", "RED GREEN")
Level = enum.IntEnum("Level", "LOW HIGH")
Stars = enum.Enum("Stars", {"THREE": "***", "FOUR": "****"})
Point = collections.namedtuple("Point", "x y")
for text in "hotel ***", "<a at 0x7f3a2c001f40>", "[hidden] gems", "wait...", "<Request GET>":
    case(f"str {text}", lambda n, text=text: f"{text} {n}")
case("bytes", lambda n: b"*** %d" % n)
case("float", lambda n: 0.1 + n * 1e-15)
case("Decimal", lambda n: decimal.Decimal(n) / 3)
case("Fraction", lambda n: fractions.Fraction(n, 7))
case("datetime", lambda n: datetime.datetime(2026, 1, n, tzinfo=datetime.timezone.utc))
case("timedelta", lambda n: datetime.timedelta(n))
case("UUID", lambda n: uuid.UUID(int=n))
case("Enum", Color)
case("IntEnum", Level)
case("list of Enum with stars", lambda n: [list(Stars)[n - 1]])
case("Path", lambda n: pathlib.PurePosixPath(f"a/{n}"))
case("Path with typed text", lambda n: pathlib.PurePosixPath("a", typed(n)))
case("ip_network", lambda n: ipaddress.ip_network(f"10.{n}.0.0/16"))
case("urlsplit with typed text", lambda n: urllib.parse.urlsplit(f"x:a?q=***&n={n}"))
case("Pattern with stars", lambda n: re.compile(f"[***]{n}"))
case("exception with typed text", lambda n: ValueError(typed(n)))
case("range", range)
case("class", lambda n: (int, str)[n - 1])
case("lambda", lambda n: lambda: n)
case("partial", lambda n: functools.partial(max, n))
case("partial of a function", lambda n: functools.partial(tags, n))
case("bound method", lambda n: Plain(n).__init__)
case("generator", lambda n: (each for each in [n]))
case("map", lambda n: map(str, [n]))
case("memoryview", lambda n: memoryview(bytes(n)))
case("threading.Lock", lambda n: threading.Lock())
case("dict keys", lambda n: {typed(n): 1}.keys())
case("dict values of default repr", lambda n: {1: Plain(n)}.values())
case("set of ints in two orders", lambda n: {8 * n} | {0}, lambda n: {0} | {8 * n})
case("set of sets", lambda n: {frozenset(tags(n)), frozenset("xyz")})
case("dict in two orders", lambda n: {"a": n, "b": 0}, lambda n: {"b": 0, "a": n})
case("typed stars beside a secret", lambda n: ["***", secret(n)])
case("typed mask beside a secret", lambda n: ["*" * 10, secret(n)])


# Classes of an application
@dataclasses.dataclass(repr=False)
class Imitation:
    user: str
    token: str = dataclasses.field(repr=False)

    def __repr__(self):
        return f"Imitation(user={self.user})"


class Masked(str):
    def __str__(self):
        return "***"


def closure(value):
    return lambda: value


class Documented:
    """It prints ***."""


def never():
    raise RuntimeError("a lazy object that is not printed was evaluated")


BOXES = {n: Box(typed(n)) for n in (1, 2)}
PLAIN = {n: Plain(n) for n in (1, 2)}
LOG = logging.getLogger("corpus")
LOG.addHandler(logging.NullHandler())
LOG.handlers[0].setFormatter(logging.Formatter("*** %(message)s"))
case("own repr", lambda n: printing(lambda s: f"<Own {s.id}>", id=n, connection=object()))
case("own repr, typed text", lambda n: printing(lambda s: s.title, title=typed(n)))
case("own repr, upper case", lambda n: printing(lambda s: s.t.upper(), t=f"[hidden] {n}"))
case("own repr, ellipsis", lambda n: printing(lambda s: s.t[:5] + "...", t=f"{n} long title"))
case("own repr, hexadecimal ID", lambda n: printing(lambda s: f"<Own {s.id:#x}>", id=n << 44))
case("own repr, own address", lambda n: printing(lambda s: f"Own({id(s):#x})"))
case("own repr, deep address", lambda n: printing(lambda s: f"Own({s.a})", a={"b": [Plain(n)]}))
case("own repr, mask", lambda n: printing(lambda s: "Own(key=***)", key=f"k{n}"))
case("own repr, mask and logger", lambda n: printing(lambda s: "Own(***)", key=n, log=LOG))
case("own repr, mask beside typed stars", lambda n: ["***", CASES["own repr, mask"][0](n)])
case(
    "own repr, mask that it holds",
    lambda n: printing(lambda s: f"Own({s.o.m})", key=n, o=types.SimpleNamespace(m="***")),
)
case("own repr, redacted", lambda n: printing(lambda s: "Own(<redacted>)", key=f"k{n}"))
case("own repr, last digits", lambda n: printing(lambda s: f"****{s.card}", card=4240 + n))
case("own repr, computed stars", lambda n: printing(lambda s: f"{s.id} {'*' * 3}", id=n))
case(
    "own repr, computed offset", lambda n: printing(lambda s: f"<Sym at {s.a:#x}>", a=0x401000 + n)
)
case("own repr, omits silently", lambda n: printing(lambda s: "Own", id=n))
case("own repr, set", lambda n: printing(lambda s: f"Own({s.tags})", tags=tags(n)))
case("own repr, colliding ints", lambda n: printing(lambda s: f"Own({s.ids})", ids={8 * n} | {0}))
case("own repr, unprinted secret", lambda n: printing(lambda s: f"{s.id}", id=n, k=secret(0)))
case("own repr, unprinted record", lambda n: printing(lambda s: f"{s.id}", id=n, k=Login("a", "b")))
case(
    "own repr, unprinted lazy",
    lambda n: printing(lambda s: s.t, t=typed(n), u=SimpleLazyObject(never)),
)
case("own repr, imitates a dataclass", lambda n: Imitation("ann", f"k{n}"))
case("own repr, like a dataclass, unique", lambda n: Imitation(f"u{n}", "k"))
case("hidden field in a Namespace, unique", lambda n: argparse.Namespace(k=Login(f"u{n}", "k")))
case(
    "own repr, unprinted record, same field",
    lambda n: printing(lambda s: f"Own(user={s.id})", id=n, k=Login("a", "b")),
)
case(
    "own repr, unprinted set that fails",
    lambda n: printing(lambda s: f"{{{s.id}}}", id=n, k={printing(lambda s: never())}),
)
case(
    "own repr, unprinted record that fails",
    lambda n: printing(lambda s: f"{s.id}", id=n, k=Login.__new__(Login)),
)
case("str subclass with a mask", lambda n: Masked(n))
case("12 linked records", lambda n: cluster(n, 12))
case(
    "own repr, unprinted secret, typed mask",
    lambda n: printing(lambda s: s.t, t=f"{'*' * 10} {n}", k=secret(0)),
)
case(
    "own repr, typed address, cut",
    lambda n: printing(lambda s: f"<Own {s.t[:16]}>", t=f"{n} <a at 0x7f3a2c001f40>"),
)
case("own repr, typed stars, cut", lambda n: printing(lambda s: s.t[:5], t=f"{n} *****x"))
case("own repr, typed stars, joined", lambda n: printing(lambda s: s.a + s.b, a=f"{n} **", b="*"))
case(
    "own repr, typed word in brackets",
    lambda n: printing(lambda s: f"{s.id} [{s.t}]", id=n, t="hidden"),
)
case("own repr, typed text in a closure", lambda n: printing(lambda s: s.t(), t=closure(typed(n))))
case(
    "own repr, mask and a copied docstring",
    lambda n: printing(
        lambda s: "Own(***)", key=n, wrapper=functools.wraps(Documented)(functools.partial(max))
    ),
)
case("weak proxy of typed text", lambda n: weakref.proxy(BOXES[n]))
case("weak proxy of default repr", lambda n: weakref.proxy(PLAIN[n]))
case(
    "list of escaped typed text",
    lambda n: [f"\\'\"\n *** <a\tat 0x7f3a2c> <b at 0x7f3a2d\n> {n}", typed(n).encode()],
)


# pydantic and Starlette
class Session(pydantic.BaseModel):
    user: str
    token: str = pydantic.Field(repr=False)


case("pydantic hidden field", lambda n: Session(user="token=", token=f"k{n}"))
case("pydantic AnyUrl with stars", lambda n: pydantic.AnyUrl(f"x:a?q=***&n={n}"))
case("Starlette secret", lambda n: starlette.datastructures.Secret(f"k{n}"))
case("Starlette secret in a list", lambda n: [starlette.datastructures.Secret(f"k{n}")])
case("secret beside a unique ID", lambda n: [n, secret(0)])

# Containers
CASES.nest(COMMON_WRAPPERS, LEAVES)
case("bare default repr", Plain)
case("bare secret", secret)
case("bare hidden field", hidden_field)
case("nested SimpleNamespace of set", lambda n: [types.SimpleNamespace(k=tags(n))])
case("namedtuple of set", lambda n: Point(tags(n), 0))
case("defaultdict", lambda n: collections.defaultdict(list, a=[n]))
case("defaultdict with a lambda", lambda n: collections.defaultdict(lambda: 0, a=n))
case("ChainMap of default repr", lambda n: collections.ChainMap({"k": Plain(n)}))


# Django
class Hotel(models.Model):
    name = models.TextField()

    class Meta:
        app_label = "corpus"

    def __str__(self):
        return self.name


class Room(models.Model):
    hotel = models.ForeignKey(Hotel, models.CASCADE)

    class Meta:
        app_label = "corpus"

    def __str__(self):
        return f"{self.pk} in {self.hotel}"


class PullRequest(models.Model):
    title = models.TextField(default="Fix GET")

    class Meta:
        app_label = "corpus"

    def __str__(self):
        return f"{self.pk} {self.title}"


with connection.schema_editor() as editor:
    editor.create_model(Hotel)
Hotel.objects.bulk_create(Hotel(pk=i, name=f"h{i}" if i < 50 else typed(i)) for i in range(1, 60))
case("Django model", lambda n: Hotel.objects.get(pk=n))
case("Django model, typed text", lambda n: Hotel.objects.get(pk=50 + n))
case("Django model, typed text in a relation", lambda n: Room(pk=n, hotel_id=55))
case("Django models with one name", lambda n: Hotel(pk=n, name="Ritz"))
case("Django model called PullRequest", lambda n: [PullRequest(pk=n)])
case("Django short queryset", lambda n: Hotel.objects.filter(pk__lte=n))
case("Django short queryset, typed text", lambda n: Hotel.objects.filter(pk=50 + n))
case("Django long queryset", lambda n: Hotel.objects.filter(pk__lte=30 + n))
case(
    "Django long queryset in a Namespace",
    lambda n: argparse.Namespace(q=Hotel.objects.all()[: 30 + n]),
)
case("Django Q", lambda n: models.Q(name=typed(n)))
case("Django QueryDict", lambda n: QueryDict(f"q=hotel+***&n={n}"))
case("Django lazy string", lambda n: lazystr(typed(n)))
case("Django safe string", lambda n: mark_safe(typed(n)))
case("Django lazy model", lambda n: SimpleLazyObject(lambda: Hotel.objects.get(pk=n)))
case("Django request", lambda n: RequestFactory().get("/a", HTTP_COOKIE=f"u={n}"))
case("Django request in a Namespace", lambda n: argparse.Namespace(r=CASES["Django request"][0](n)))
case(
    "Django lazy models with one name", lambda n: SimpleLazyObject(lambda: Hotel(pk=n, name="Ritz"))
)
