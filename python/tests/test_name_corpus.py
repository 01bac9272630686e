"""Accepted values keep the names that running programs use. Any other value is rejected."""

import argparse
import asyncio
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import hashlib
import ipaddress
import numbers
import pathlib
import uuid
from collections.abc import Callable
from typing import Any

import pytest

import redlatch
from support import LONG, DictCache

Color = enum.Enum("Color", "RED GREEN")
Level = enum.IntEnum("Level", "LOW HIGH")
Stars = enum.Enum("Stars", {"THREE": "***"})
Marker = enum.Enum("Marker", {"MISSING": object()})
Point = collections.namedtuple("Point", "x y")
TYPED = "hotel *** <a at 0x7f3a2c001f40> 1"


class SafeText(str):
    """A string that prints its characters, as Django's SafeString does."""


class DriverUUID(uuid.UUID):
    """A UUID of a database driver."""


@numbers.Integral.register
class NativeInteger:
    """A number that does not derive from int, as those of NumPy do not."""

    def __str__(self) -> str:
        return "7"


@dataclasses.dataclass
class User:
    id: int
    name: str

    def __str__(self) -> str:
        return self.name


class MaskedText(str):
    def __str__(self) -> str:
        return "***"


class RoundedNumber(int):
    def __str__(self) -> str:
        return f"{self // 1000}k"


ACCEPTED: dict[str, object] = {
    "str": "hotel *** 1",
    "str with an address": "<a at 0x7f3a2c001f40> 1",
    "str subclass": SafeText(TYPED),
    "bytes": b"*** 1",
    "int": 7,
    "bool": True,
    "None": None,
    "float": 0.1 + 1e-15,
    "complex": 1 + 2j,
    "Decimal": decimal.Decimal(1) / 3,
    "Fraction": fractions.Fraction(1, 7),
    "other number": NativeInteger(),
    "date": datetime.date(2026, 1, 1),
    "datetime": datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC),
    "time": datetime.time(2, 30),
    "timedelta": datetime.timedelta(1),
    "UUID": uuid.UUID(int=1),
    "UUID subclass": DriverUUID(int=1),
    "Enum": Color.RED,
    "IntEnum": Level.LOW,
    "Path": pathlib.PurePosixPath("a/1"),
    "ip_address": ipaddress.ip_address("2001:db8::1"),
    "ip_network": ipaddress.ip_network("10.1.0.0/16"),
    "list of int": [1],
    "list of str": [TYPED],
    "list of Enum": [Stars.THREE],
    "nested tuple": ("a", (1, None)),
}

# What v0.16 makes of each value. The first three are digests: of the name of a lock or a job, of
# that name with :escape, and of a cache key. The last is the label of the cache entry.
RELEASED = {
    "str": "b50898 d79403 24a083 ef5220b747e7e59c",
    "str with an address": "11cfc2 a7b4cb 46d450 e275af367b004b24",
    "str subclass": "e73d93 1b49ad ca7914 2bb1a35c90d0a5f6",
    "bytes": "433801 5aaa3a fb4c23 2336528e8cb7fe21",
    "int": "6f4b1e 6f4b1e 2f2a61 a4365c96576d10db",
    "bool": "430670 430670 2830e9 2c050ba6e0cea5b8",
    "None": "12e5b0 12e5b0 531d01 47c9530a774708ff",
    "float": "cf065f cf065f 402d92 649c9b112333a35b",
    "complex": "a4c93e 378cb1 6f90ec 864d0c127c249a7d",
    "Decimal": "afde12 afde12 fb3421 3de7bb6086782544",
    "Fraction": "ecb5a3 6bd1ab 1de729 f9499f70f419a93a",
    "other number": "6f4b1e 6f4b1e 2f2a61 88b4e75778fae29a",
    "date": "2f4f18 2f4f18 7bd558 780cf1190e9dee5f",
    "datetime": "2b27ce c1c46d 1c6535 24561ffeec8b614f",
    "time": "3fd12b cfd96e 05b039 41bd80d7d3b2c78c",
    "timedelta": "fd0164 b514db 8df2bb cd150f22db2ebb57",
    "UUID": "dcdb8b dcdb8b c89b11 b143ec417543f38b",
    "UUID subclass": "dcdb8b dcdb8b c89b11 ecdd6528d74941fe",
    "Enum": "861fb2 861fb2 353e30 c3649851e937c145",
    "IntEnum": "6e3429 6e3429 abc092 f95cbcaae8dffaad",
    "Path": "8abbdf bebd60 adc961 a412cf0e7906c3cc",
    "ip_address": "c5d38b d7e808 834010 1c1f9afb196d6a66",
    "ip_network": "8d926c 015ef8 8a225a b8b58ff1426d9aad",
    "list of int": "5afea0 a8adee 3dc19f b0fd4cdefbb74fc1",
    "list of str": "ed1a8e 702ae6 ad4017 9f23bd97e961d6de",
    "list of Enum": "81e6d8 b29551 9511f2 282b7258f03bf3a1",
    "nested tuple": "47c1d9 f2c5a3 9ae1db f904a269628b2bac",
}

REJECTED: dict[str, object] = {
    "object with __str__": User(1, "hunter2"),
    "default repr": object(),
    "Namespace": argparse.Namespace(id=1),
    "function": len,
    "class": int,
    "set": {"a", "b"},
    "dict": {"a": 1},
    "namedtuple": Point(1, 2),
    "masked str": MaskedText("hunter2"),
    "rounded number": RoundedNumber(1200),
    "object in a list": [1, (User(1, "hunter2"),)],
    "Enum of objects in a list": [Marker.MISSING],
}

DECORATORS: dict[str, Callable[[str], Any]] = {
    "lock": redlatch.lock,
    "lock_all": lambda template: redlatch.lock_all(["a", template]),
    "once": lambda template: redlatch.once(template, every=LONG),
    "slot": lambda template: redlatch.once("job", slot=template, keep=3600),
    "cached": lambda template: redlatch.cached(template, keep=LONG),
}


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:6]


def measure(value: object) -> str:
    """Return a value's row of RELEASED. It uses only the public API, so any release can run it."""
    events: list[redlatch.Event] = []
    redlatch.configure(on_event=events.append)

    def held_name(v: object) -> str:
        return events[-1].name

    plain = redlatch.lock("x/{v}")(held_name)(value)
    escaped = redlatch.lock("x/{v:escape}")(held_name)(value)
    assert redlatch.once("x/{v}", slot="slot", keep=3600)(held_name)(value) == plain

    cache = DictCache()
    redlatch.cached("x/{v}", keep=LONG, cache=cache)(lambda v: "result")(value)
    [key] = [each for each in cache if each.startswith("redlatch:version")]
    label = cache[key].decode().partition("_")[2].partition(".")[0]
    return f"{digest(plain)} {digest(escaped)} {digest(key)} {label}"


def test_accepted_values_keep_their_names_and_cache_entries() -> None:
    measured = {}
    for case, value in ACCEPTED.items():
        measured[case] = measure(value)
        redlatch.reset(f"x/{value}", slot="slot")  # another case can have the same text
    assert measured == RELEASED


@pytest.mark.parametrize("decorator", DECORATORS)
def test_other_values_are_rejected_before_the_call(decorator: str) -> None:
    def work(v: object) -> None:
        pytest.fail(f"the function ran with a {type(v).__name__}")

    async def work_async(v: object) -> None:
        work(v)

    for template in "x/{v}", "x/{v:escape}", "x/{v!s:.5}":
        decorate = DECORATORS[decorator](template)
        for value in REJECTED.values():
            with pytest.raises(TypeError, match=r"may not identify it.*as in \{v\.id\}") as raised:
                decorate(work)(value)
            assert "hunter2" not in str(raised.value)
            with pytest.raises(TypeError, match="may not identify it"):
                asyncio.run(decorate(work_async)(value))


def test_users_with_one_display_name_cannot_share_a_cart() -> None:
    def cart(user: User) -> str:
        return f"cart {user.id}"

    first, second = User(1, "Alex"), User(2, "Alex")
    by_user = redlatch.cached("carts/{user}", keep=LONG)(cart)
    for call in by_user, by_user.forget:
        with pytest.raises(TypeError, match=r"\{user\} in 'carts/\{user\}' is a User"):
            call(first)
    by_id = redlatch.cached("carts/{user.id}", keep=LONG)(cart)
    assert [by_id(first), by_id(second)] == ["cart 1", "cart 2"]


def test_rejection_says_how_to_keep_the_name() -> None:
    update = redlatch.lock("users/{user}")(lambda user: None)
    with pytest.raises(TypeError, match=r"pass str\(value\) to keep the same name"):
        update(User(1, "Alex"))


def test_conversion_is_checked_with_the_text_that_it_prints() -> None:
    class Secret(str):
        def __repr__(self) -> str:
            return "***"

    assert redlatch.lock("x/{v}")(lambda v: True)(Secret("a"))
    with pytest.raises(TypeError, match="may not identify it"):
        redlatch.lock("x/{v!r}")(lambda v: True)(Secret("a"))
