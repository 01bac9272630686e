"""The names and keys that cached gives to calls, and {field:escape}."""

import asyncio
import dataclasses
import datetime
import itertools
import random
import uuid
import warnings
from pathlib import PurePosixPath

import pytest

import redlatch
from support import LONG, DictCache, is_held

TEXTS = [
    *["", " ", "shoes", "shoes ", "red shoes", "/about", "https://shop.example/a?b=c", "a\nb"],
    *["10\u00a0kg", "東京\u3000駅", "\U0001fae9", "\U000e0080", "ж" * 100, "%", "shoes%20", "None"],
    *["x" * length for length in (180, 190, 193, 100_000, 100_001)],
]
DAY, ID = datetime.date(2026, 1, 2), uuid.UUID(int=2**127 + 5)


def unexpected():
    raise AssertionError("the value was loaded again")


def counting(template, **options):
    """Return a cached function of a and b whose result differs for each load."""
    loads = itertools.count()
    decorate = redlatch.cached(template, keep=LONG, ignore=["a", "b"], **options)
    return decorate(lambda a=None, b=None: str(next(loads)))


class Memcached(DictCache):
    """Rejects keys as pymemcache does."""

    def get(self, key):
        if len(key) > 250 or not key.isascii() or key.split() != [key]:
            raise RuntimeError(f"Key is invalid: {key!r}")
        return super().get(key)

    def set(self, key, value, seconds):
        self.get(key)
        self[key] = value if seconds <= 30 * 86400 else None  # otherwise it is a Unix time


@pytest.mark.parametrize("new_cache", [DictCache, Memcached, lambda: None])
def test_any_text_has_its_own_entry(new_cache):
    redlatch.configure(namespace="production")
    search = counting("search/{a}", cache=new_cache())
    arguments = [*TEXTS, "\ud800", "\udcc3\udca9", "é", None]
    first = [search(text) for text in arguments]
    assert len(set(first)) == len(arguments)
    assert [search(text) for text in arguments] == first
    for text in arguments:
        search.forget(text)
        assert search(text) not in first


@pytest.mark.parametrize(
    ("template", "arguments", "name"),
    [
        ("products/{a}", [7], "products/7"),
        ("products/{a}", ["7"], "products/7"),
        ("products/{a}", [None], "products/None"),
        ("search/{a}", ["a/b:c d@é 50%20~"], "search/a/b:c d@é 50%20~"),
        ("search:{a}", [""], "search:"),
        ("{a}", ["x" * 195], "x" * 195),
        ("users/{a}/{b}", [7, "tax/2026"], "users/7/tax/2026"),
        ("{a}/pages/{b}", ["a/b", "c"], "a/b/pages/c"),
        ("{a}-{b}", [DAY, 7], "2026-01-02-7"),
        ("{a}-{b}", [ID, "en-GB"], f"{ID}-en-GB"),
        ("{a}-{b}", [-1, -2], "-1--2"),
        ("{a}:{b}", [datetime.datetime(2026, 1, 2), 7], "2026-01-02 00:00:00:7"),
        ("{a}{b:02d}", [2026, 1], "202601"),
        ("{a:%Y/%m}/{b}", [DAY, 7], "2026/01/7"),
        ("{a:03d}/{b:.1f}", [12345, 2.25], "12345/2.2"),
        ("{a:0>5}/{b!r}", ["10", "None"], "00010/'None'"),
        ("{{{a:{b}}}}", [7, "02d"], "{07}"),
        ("{a}/{b}", [["***"], PurePosixPath("***")], "['***']/***"),
        ("{a:escape}/{b:escape}", ["a/ b", "None"], "a%2F%20b/None"),
    ],
)
def test_valid_name_is_unchanged(template, arguments, name):
    # As v0.5 wrote it.
    cache = DictCache({f"redlatch:version:{name}": b"1", f"redlatch:value:{name}": b"1 text\nold"})
    function = counting(template, cache=cache)
    assert function(*arguments) == "old"
    redlatch.forget(name, cache=cache)
    assert function(*arguments) == "0"


@pytest.mark.parametrize(
    "template",
    [
        *["{a}/{b}", "{a}{b}", "x:{a}:{b}", "{a}-{b}-", "{a}--{b}", "{a}{b:escape}"],
        *["{a!r}{b}", "{a!s:>3}/{b!s:-<3}", "é" * 90 + "{a} {b}"],
    ],
)
def test_distinct_arguments_have_distinct_valid_names(template, monkeypatch):
    async def name_of_claim(supervisor, transport, claim, load, policy):
        return claim.name

    monkeypatch.setattr("redlatch._fill.fill", name_of_claim)
    name_of, calls = counting(template), {}
    seed = 51
    print("seed", seed)
    generator = random.Random(seed)
    pieces = [*"//::--  a1%é\n\ud800", "", "None", "%2F", str(DAY), "x" * 99]

    def text():
        return "".join(generator.choices(pieces, k=generator.randrange(4)))

    for _ in range(600):
        a, b = text(), text()
        name = name_of(a, b)
        lookalikes = [(name, b), (redlatch.escape(a), b), (name[:1], name[1:])]
        lookalikes += [name.partition(separator)[::2] for separator in "/:-"]
        none = [] if "!s" in template else [(None, b), (a, None)]
        for call in [(a, b), *lookalikes, *none]:
            name = redlatch._validate.name("name", name_of(*call))
            assert calls.setdefault(name, call) == call


def test_fields_do_not_run_together():
    read = redlatch.cached("files/{a}/{b}", keep=LONG, cache=DictCache())(lambda a, b: [a, b])
    for call in ["ann/tax", "2026"], ["ann", "tax/2026"]:
        assert read(*call) == call


@pytest.mark.parametrize("template", ["users/{a}", "users/{a:escape}"])
@pytest.mark.parametrize("annotation", [int | uuid.UUID | str, "int | uuid.UUID | str | None"])
def test_annotated_union_separates_text_from_other_types(template, annotation):
    def user(a: annotation):
        return repr(a)

    cache = DictCache()
    user = redlatch.cached(template, keep=LONG, cache=cache)(user)
    for key in 7, "7", ID, str(ID), "ann", "007":
        assert user(key) == repr(key)
    assert {f"redlatch:value:users/{key}" for key in (7, ID, "ann", "007")} <= set(cache)


@pytest.mark.parametrize(
    ("template", "a", "b"),
    [("{a}-{b}", "red-shoes", 2), ("{a}/{b}", "tax/2026", None), ("{a}{b}", "en", 12)],
)
def test_annotation_keeps_a_name_unambiguous(template, a, b):
    def page(a: "NotDefined", b: int | None):  # noqa: F821
        return repr((a, b))

    name = template.format(a=a, b=b)
    cache = DictCache({f"redlatch:version:{name}": b"1", f"redlatch:value:{name}": b"1 text\nold"})
    page = redlatch.cached(template, keep=LONG, cache=cache)(page)
    assert page(a, b) == "old"
    for call in ("red", "shoes-2"), ("tax", "2026/None"), ("e", "n12"), ("en1", 2):
        assert page(*call) == repr(call)


def test_record_named_request_is_not_a_web_request():
    class PullRequest:
        def __repr__(self):
            return "<PullRequest: PullRequest object (7)>"

    assert counting("x/{a}", cache=DictCache())([PullRequest()]) == "0"


@pytest.mark.parametrize("error", [ValueError("I/O operation on closed file"), KeyError(b"other")])
def test_transient_error_does_not_redirect_forget(error):
    cache, errors = DictCache(), [error]
    search = counting("search/{a}", cache=cache)
    assert search("red shoes") == "0"

    def set_after_error(key, value, seconds):
        if errors:
            raise errors.pop()
        cache[key] = value

    cache.set = set_after_error
    search.forget("red shoes")
    assert search("red shoes") == "1"


def test_failure_of_the_cache_is_not_a_rejected_key():
    cache = DictCache()

    def set_unless_spaced(key, value, seconds):
        if " " in key:
            raise RuntimeError(f"timeout while writing {key}")

    cache.set = set_unless_spaced
    with pytest.raises(RuntimeError, match="timeout"):
        redlatch.forget("key ring", cache=cache)


@pytest.mark.parametrize("stale", [None, 60])
def test_longest_lifetime_of_memcached_is_cached(stale):
    options = {"keep": 30 * 86400 - (stale or 0), "stale": stale, "cache": Memcached()}
    redlatch.fill("x", str, **options)
    redlatch.forget("x@fill")
    assert redlatch.fill("x", unexpected, **options) == ""


@pytest.mark.unix
def test_value_that_hides_its_contents_is_rejected():
    import pydantic
    import sqlalchemy
    from starlette.datastructures import Secret

    class Login(pydantic.BaseModel):
        password: pydantic.SecretStr

    class Masked(str):
        def __str__(self):
            return "****"

    class WSGIRequest:
        def __repr__(self):
            return "<WSGIRequest: GET '/orders'>"

    class QuerySet:
        def __repr__(self):
            return "<QuerySet [1, '...(remaining elements truncated)...']>"

    @dataclasses.dataclass
    class Account:
        user: str
        token: str = dataclasses.field(repr=False)

    secret = pydantic.SecretStr("hunter2")
    hidden = [secret, ["***", secret], {"a": Secret("hunter2")}, Login(password=secret)]
    hidden += [Masked("hunter2"), sqlalchemy.make_url("postgresql://ann:hunter2@db")]
    hidden += [WSGIRequest(), QuerySet(), Account("ann", "hunter2")]
    for value, template in itertools.product(hidden, ["x/{a}", "x/{a:escape}"]):
        with pytest.raises(TypeError, match="hides its contents") as raised:
            counting(template, cache=DictCache())(value)
        assert "hunter2" not in str(raised.value)
    assert counting("x/{a.user}", cache=DictCache())(hidden[-1]) == "0"


def test_omitted_parameter_causes_a_warning():
    def orders(self, user, page, *filters, session=None):
        return ""

    with pytest.warns(UserWarning, match="omits self, user, filters.*ignore=") as warned:
        redlatch.cached("orders/{page}", keep=LONG, ignore=["session"])(orders)
    assert [warning.filename for warning in warned] == [__file__]
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        name = "{self.shop}/{user[id]}/{page:{filters[0]}}"
        redlatch.cached(name, keep=LONG, ignore=["session"])(orders)
        redlatch.cached("constant", keep=LONG)(dict.fromkeys(["x"]).copy)
    with pytest.raises(ValueError, match="'sesion', which is not a parameter"):
        redlatch.cached("orders", keep=LONG, ignore=["sesion"])(orders)
    with pytest.raises(TypeError, match="ignore must be a list"):
        redlatch.cached("orders", keep=LONG, ignore="session")


def test_lock_and_once_escape_a_field_on_request():
    @redlatch.lock("fetch/{url:escape}")
    def fetch(url):
        return is_held("fetch/" + redlatch.escape(url))

    @redlatch.once("mail/{url:escape}", slot="{number:escape}")
    async def mail(url, number):
        pass

    for url in "https://shop.example/a b", "", b"\xff", "\ud800":
        assert fetch(url)
        asyncio.run(mail(url, -1))
        assert not redlatch.mark("mail/" + redlatch.escape(url), slot=redlatch.escape("-1"))


@pytest.mark.parametrize("url", ["https://shop.example", "", "a\u00a0b", "x" * 300, "\ud800"])
def test_error_for_an_invalid_name_suggests_escape(url):
    for decorate in (
        redlatch.lock("fetch/{url}"),
        redlatch.lock_all(["a", "fetch/{url}"]),
        redlatch.once("fetch", slot="{url}"),
    ):
        with pytest.raises(ValueError, match=r"\{url:escape\}"):
            decorate(lambda url: None)(url)
