"""The cached decorator."""

import asyncio
import inspect

import pytest

import redlatch
from support import LONG, DictCache


@pytest.mark.parametrize("cache", [DictCache(), None], ids=["cache", "lock store"])
def test_each_name_is_loaded_until_it_is_forgotten(cache):
    loads = []

    class Catalog:
        @redlatch.cached("products/{id}/{language}", keep=LONG, cache=cache, ignore=["self"])
        def page(self, id, language="en"):
            """Render a page."""
            loads.append(id)
            return f"{id} {language} {len(loads)}"

    page = Catalog().page
    assert [page(1), page(2), page(id=1, language="en")] == ["1 en 1", "2 en 2", "1 en 1"]
    page.forget(id=1)
    assert [page(1), page(2)] == ["1 en 3", "2 en 2"]
    assert redlatch.fill("products/2/en", str, keep=LONG, cache=cache) == "2 en 2"
    assert (page.__doc__, str(inspect.signature(page))) == ("Render a page.", "(id, language='en')")
    with pytest.raises(TypeError, match="argument id: pass it by keyword"):
        page.forget(language="en")


def test_forget_of_a_method_does_not_shift_its_arguments():
    class Catalog:
        @redlatch.cached("products/{id}", keep=LONG, cache=DictCache(), ignore=["self", "language"])
        def page(self, id, language):
            return language

        @classmethod
        @redlatch.cached("lists/{number}", keep=LONG, cache=DictCache(), ignore=["cls"])
        def index(cls, number=1):
            return number

        @redlatch.cached("shops/{self.shop}", keep=LONG, cache=DictCache())
        def title(self):
            return titles.pop()

    catalog, titles = Catalog(), ["new", "old"]
    with pytest.raises(TypeError, match="by keyword"):
        catalog.page.forget(42, "en")
    with pytest.raises(TypeError, match="by keyword"):
        asyncio.run(Catalog.index.forget_async(2))
    catalog.shop = 1
    assert catalog.title() == "old"
    catalog.title.forget(catalog)
    assert catalog.title() == "new"


def test_async_def():
    loads = []

    @redlatch.cached("products/{id}", keep=LONG, stale=LONG, cache=DictCache())
    async def product(id):
        loads.append(id)
        await asyncio.sleep(0)
        return {"load": len(loads)}

    async def main():
        assert await asyncio.gather(*map(product, [1] * 5)) == [{"load": 1}] * 5
        await product.forget_async(1)
        assert await product(1) == {"load": 2}
        product.forget(1)
        assert await product(1) == {"load": 3}

    assert inspect.iscoroutinefunction(product)
    asyncio.run(main())


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"stale": 1}, ValueError, "stale requires cache"),
        ({"stale": -1, "cache": DictCache()}, ValueError, "stale must be between"),
        ({"stale": True, "cache": DictCache()}, TypeError, "stale must be seconds"),
        ({"on_unavailable": "run"}, ValueError, "must be 'load' or None"),
        ({"on_unavailable": True}, TypeError, "must be 'load' or None"),
        ({"cache": {}}, TypeError, "get and set"),
        ({"shared": True}, TypeError, "unknown option"),
    ],
)
def test_invalid_options_need_no_agent(options, error, message, monkeypatch):
    monkeypatch.setenv("REDLATCH_BIN", "/nonexistent")
    with pytest.raises(error, match=message):
        redlatch.cached("x", keep=LONG, **options)
    with pytest.raises(error, match=message):
        redlatch.fill("x", str, keep=LONG, **options)


def test_unsuitable_functions_are_rejected():
    decorate = redlatch.cached("products/{id}", keep=LONG, cache=DictCache())
    with pytest.raises(ValueError, match="not a parameter"):
        decorate(lambda key: key)
    with pytest.raises(TypeError, match="generator cannot be cached"):
        decorate(lambda id: (yield id))
    with pytest.raises(TypeError, match="use async def"):
        decorate(lambda id: asyncio.sleep(0))(1)
