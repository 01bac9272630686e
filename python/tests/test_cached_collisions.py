"""Calls of cached that print the same name."""

import asyncio
import collections
import itertools
import random
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch.testing
from support import LONG, DictCache, until

ID = uuid.UUID(int=7)


COLLISIONS = pytest.mark.parametrize(
    ("first", "second"),
    [
        (("red-shoes", "en"), ("red", "shoes-en")),
        ((7, "en"), ("7", "en")),
        ((None, "en"), ("None", "en")),
        ((7, "en "), ("7", "en ")),  # an invalid name
    ],
    ids=str,
)


def describe(*arguments):
    return ascii(arguments)


def is_valid(name):
    is_trimmed = name == name.strip("/ ") and "//" not in name
    return name.isprintable() and is_trimmed and 0 < len(name.encode()) <= 200


def expire(cache):
    """End the lifetime of all values, but not their stale period."""
    for key in list(cache):
        if key.startswith(("redlatch:value", "redlatch:fresh")):
            del cache[key]


@pytest.mark.parametrize("new_cache", [DictCache, lambda: None])
def test_forget_by_name_reaches_a_field_with_a_separator(new_cache):
    cache, text = new_cache(), "old"
    page = redlatch.cached("page/{slug}-{language}", keep=LONG, cache=cache)(
        lambda slug, language: text
    )
    assert page("red-shoes", "en") == "old"
    text = "new"
    redlatch.forget("page/red-shoes-en", cache=cache)
    assert page("red-shoes", "en") == "new"


@pytest.mark.parametrize("new_cache", [DictCache, lambda: None])
def test_templates_that_print_one_name_do_not_share_a_value(new_cache):
    options = {"keep": LONG, "cache": new_cache()}
    user = redlatch.cached("users/{id}", **options)(lambda id: "user")
    posts = redlatch.cached("users/{id}/posts", **options)(lambda id: "posts")
    assert [posts("7"), user("7/posts"), posts("7")] == ["posts", "user", "posts"]


@COLLISIONS
def test_stale_value_is_not_shared(first, second):
    cache, failing = DictCache(), False

    @redlatch.cached("{a}-{b}", keep=LONG, stale=LONG, cache=cache)
    def function(a, b):
        if failing:
            raise OSError("the source is down")
        return describe(a, b)

    function(*first)
    expire(cache)
    failing = True
    assert function(*first) == describe(*first)
    with pytest.raises(OSError, match="source"):
        function(*second)


def test_reload_of_an_unlabeled_value_gets_a_label():
    options = {"keep": LONG, "stale": LONG, "cache": DictCache()}
    function = redlatch.cached("x/{a}", **options)(lambda a: describe(a))
    redlatch.fill("x/7", lambda: "old", **options)
    expire(options["cache"])
    assert [function(7), function("7")] == [describe(7), describe("7")]


def test_ambiguous_reload_does_not_hold_up_another_call():
    cache, loads = DictCache(), itertools.count()

    @redlatch.cached("{a}-{b}", keep=LONG, stale=LONG, cache=cache)
    def function(a, b):
        return function("x", "y-z") if a == "x-y" else next(loads)

    assert function("x-y", "z") == 0
    expire(cache)
    assert function("x-y", "z") == 1


@pytest.mark.parametrize("in_thread", [False, True])
def test_load_can_make_another_call_that_prints_its_name(in_thread):
    @redlatch.cached("files/{folder}/{path}", keep=LONG, wait=0)
    def resolve(folder, path):
        first, _, rest = path.partition("/")
        if not rest:
            return f"{path} in {folder}"
        if not in_thread:
            return resolve(f"{folder}/{first}", rest)
        with ThreadPoolExecutor() as pool:
            return pool.submit(resolve, f"{folder}/{first}", rest).result()

    assert resolve("ann", "tax/2026/q1") == "q1 in ann/tax/2026"


def test_asynchronous_load_can_make_another_call_that_prints_its_name():
    @redlatch.cached("users/{id}", keep=LONG, wait=0)
    async def user(id):
        return await user(int(id)) + " by text" if isinstance(id, str) else "ann"

    assert [asyncio.run(user(id)) for id in ("7", 7)] == ["ann by text", "ann"]


@pytest.fixture
def lasting_results(monkeypatch):
    """Keep the result of an overlapping load for the whole test, even on a slow machine."""
    monkeypatch.setattr("redlatch._cache._fill._NOTIFY_MS", LONG * 1000)


def test_equal_calls_share_a_load_while_another_call_is_loading(lasting_results):
    loads = itertools.count()

    @redlatch.cached("x/{a}", keep=LONG)
    def function(a):
        if a == "7":
            return str(next(loads))
        with ThreadPoolExecutor(5) as pool:
            return "".join(pool.map(function, ["7"] * 5))

    assert function(7) == "00000"
    redlatch.forget("x/7")
    assert function(7) == "11111"
    redlatch.forget("x/7")
    assert function("7") == "2"


def test_equal_calls_also_share_that_load_during_an_override(lasting_results):
    loads = itertools.count()

    @redlatch.cached("x/{a}", keep=LONG)
    def function(a):
        return str(next(loads)) if a == "7" else function("7") + function("7")

    with redlatch.testing.override("mem:"):
        assert function(7) == "00"


@pytest.mark.parametrize("other_load", ["lost its lock", "is in another namespace"])
def test_forget_applies_during_a_load_that_it_does_not_wait_for(other_load, lasting_results):
    loads, events = itertools.count(), []
    redlatch.configure(on_event=events.append)
    function = redlatch.cached("x/{a}", keep=LONG)(lambda a: str(next(loads)))

    @redlatch.cached("x/{a}", keep=LONG)
    def outer(a):
        if other_load == "lost its lock":
            redlatch.close()
            until(lambda: any(event.kind == "lost" for event in events))
        else:
            redlatch.configure(namespace="other")
        before = function("7")
        redlatch.forget("x/7")
        return before + function("7")

    assert outer(7) == "01"


def test_overlapping_call_accepts_a_namespace_that_leaves_little_room():
    redlatch.configure(namespace="n" * 190)
    function = redlatch.cached("x/{a}", keep=LONG)(lambda a: function("7") if a == 7 else "text")
    assert function(7) == "text"


def test_overlapping_load_that_fails_is_not_repeated():
    loads = []

    @redlatch.cached("x/{a}", keep=LONG)
    def function(a):
        loads.append(a)
        if a == "7":
            raise ValueError("no such product")
        return function("7")

    with pytest.raises(ValueError, match="no such product"):
        function(7)
    assert loads == [7, "7"]


@COLLISIONS
@pytest.mark.parametrize("new_cache", [DictCache, lambda: None])
def test_waiter_does_not_receive_the_value_of_another_call(first, second, new_cache):
    @redlatch.cached("{a}-{b}", keep=LONG, cache=new_cache())
    async def function(a, b):
        await redlatch.who_async("x")  # lets the other tasks start
        return describe(a, b)

    async def main():
        return await asyncio.gather(*(function(*call) for call in calls))

    calls = [first, second] * 3
    assert asyncio.run(main()) == [describe(*call) for call in calls]


@pytest.mark.parametrize("stale", [None, LONG])
def test_id_that_is_passed_as_two_types_keeps_its_hits(stale):
    cache, loads = DictCache(), itertools.count()
    function = redlatch.cached("x/{a}", keep=LONG, stale=stale, cache=cache)(lambda a: next(loads))
    assert [function(a) for a in (7, "7", 7, "7")] == [0, 1, 0, 1]
    redlatch.forget("x/7", cache=cache)
    assert [function(a) for a in ("7", 7, "7", 7)] == [2, 3, 2, 3]


def test_call_replaces_the_value_of_another_in_the_lock_store():
    loads = itertools.count()
    function = redlatch.cached("x/{a}", keep=LONG)(lambda a: str(next(loads)))
    assert [function(a) for a in (7, 7, "7", "7")] == ["0", "0", "1", "1"]


@pytest.mark.parametrize("mode", ["cache", "stale", "store"])
@pytest.mark.parametrize("template", ["{a}-{b}", "x/{a}/{b}", "{a}{b}", "{a!s:0>3}--{b:escape}"])
def test_calls_and_forgets_agree_with_a_dictionary(template, mode):
    seed = 56
    print("seed", seed)
    generator = random.Random(seed)
    cache = None if mode == "store" else DictCache()
    source = collections.Counter()  # the model: how often the data of each name has changed
    pieces = [*"--//07 é\n\u00a0\ud800", "", "None", "***", "#args=", "x" * 99, str(ID)]

    def name_of(a, b):
        escaped = redlatch.escape(str(b)) if "escape" in template else b
        return template.replace(":escape", "").format(a=a, b=escaped)

    def expected(a, b):
        return f"{source[name_of(a, b)]} {describe(a, b)}"

    @redlatch.cached(template, keep=LONG, stale=LONG if mode == "stale" else None, cache=cache)
    def function(a, b):
        loads.append((a, b))
        return expected(a, b)

    calls, loads = [(7, 7), ("7", 7), (None, ID), ("None", ID), (None, str(ID))], []
    for _ in range(6):
        left, middle, right = generator.choices(pieces, k=3)
        separator = generator.choice(["-", "/", ""])
        calls += [(left + separator + middle, right), (left, middle + separator + right)]

    for _ in range(50):
        call, action = generator.choice(calls), generator.random()
        name = name_of(*call)
        if action < 0.1 and cache:
            expire(cache)
        elif action < 0.3 and is_valid(name):
            source[name] += 1
            redlatch.forget(name, cache=cache)
        elif action < 0.4:
            source[name] += 1
            for other in calls:
                if name_of(*other) == name:
                    function.forget(*other)
        assert function(*call) == expected(*call)
        loads.clear()
        assert function(*call) == expected(*call)
        assert not loads
