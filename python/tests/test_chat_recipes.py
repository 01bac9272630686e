"""Runs the asyncio recipes for chats. test_message_recipes.py has the debounce."""

import asyncio
import gc
import types
import uuid
from collections import defaultdict

import pytest

import golang
import pages
import redlatch
from support import LONG, command

pytestmark = pytest.mark.proof

CHAT_IDS = 7, "", "https://chat.example/会话 ", uuid.UUID(int=7), "é" * 300


@pytest.fixture(scope="module", params=["redis", "postgres"])
def store_url(request):
    with golang.start_store(request.param) as url:
        yield url


@pytest.fixture(autouse=True)
def store(environment, monkeypatch, name, store_url):
    monkeypatch.setenv("REDLATCH_URL", store_url)
    monkeypatch.setenv("REDLATCH_NAMESPACE", name)


def load(file, reply, client=redlatch):
    """Return a recipe that calls reply. With its own client, it acts as another process."""
    recipe = types.ModuleType(file)
    exec(pages.recipe(file), vars(recipe))
    recipe.shop = types.SimpleNamespace(reply_async=reply)
    recipe.redlatch = types.SimpleNamespace(
        escape=redlatch.escape,
        lock=lambda name, wait: client.lock(name, wait=LONG),  # the machine may be slow
        who_async=client.who_async,
    )
    return recipe


async def until(condition):
    while not await asyncio.to_thread(condition):
        await asyncio.sleep(0.01)


def test_messages_keep_their_order_despite_failures():
    handled = defaultdict(list)

    async def reply(chat_id, number):
        handled[chat_id].append(number)
        async with redlatch.lock("senders", slots=10):
            if number < 5:
                raise ConnectionError("the model is down")

    async def main():
        for _ in range(20):
            handled.clear()
            messages = [recipe.on_message(chat, n) for chat in CHAT_IDS for n in range(7)]
            results = await asyncio.gather(*messages, return_exceptions=True)
            assert handled == {chat: list(range(7)) for chat in CHAT_IDS}
            assert results.count(None) == 2 * len(CHAT_IDS)

    recipe = load("ordered.py", reply)
    asyncio.run(main())
    redlatch.close()
    gc.collect()
    assert not recipe.turns


class Model:
    """Generates the replies of one chat. Only the reply to "last" finishes."""

    def __init__(self):
        self.events = []
        self.may_clean_up = asyncio.Event()

    async def reply(self, chat_id, text):
        self.events.append(f"start {text}")
        try:
            async with redlatch.lock("senders", slots=10):
                if text == "fail":
                    raise ConnectionError("the model is down")
                return await asyncio.sleep(1 if text == "last" else LONG, text)
        finally:
            await self.may_clean_up.wait()
            self.events.append(f"end {text}")


@pytest.fixture
def other_client():
    with redlatch.Client() as client:
        yield client


@pytest.mark.parametrize("ends_with_stop", [False, True])
@pytest.mark.parametrize("processes", ["aaa", "aab", "aba", "abb"])
def test_newest_of_three_requests_wins(processes, ends_with_stop, other_client):
    clients = {"a": redlatch, "b": other_client}

    async def chat(chat_id):
        model = Model()
        first, second, third = (load("newest.py", model.reply, clients[p]) for p in processes)
        requests = [asyncio.create_task(first.on_message(chat_id, "first"))]
        await until(lambda: model.events)
        requests.append(asyncio.create_task(second.on_message(chat_id, "second")))
        await until(lambda: redlatch.who(first.lock_name(chat_id)).waiters)
        newest = third.on_stop(chat_id) if ends_with_stop else third.on_message(chat_id, "last")
        requests.append(asyncio.create_task(newest))
        model.may_clean_up.set()

        assert await asyncio.gather(*requests) == [None, None, None if ends_with_stop else "last"]
        texts = ["first", "second"] if ends_with_stop else ["first", "second", "last"]
        assert model.events == [f"{event} {text}" for text in texts for event in ("start", "end")]

    async def main():
        await asyncio.gather(*map(chat, CHAT_IDS))

    asyncio.run(main())


def test_chat_continues_after_failures_a_disconnect_and_a_lost_lock():
    model = Model()
    model.may_clean_up.set()
    recipe = load("newest.py", model.reply)

    async def begin(text):
        request = asyncio.create_task(recipe.on_message(7, text))
        await until(lambda: f"start {text}" in model.events)
        return request

    async def main():
        await recipe.on_stop(7)  # no reply is in progress
        for _ in range(5):
            with pytest.raises(ConnectionError):
                await recipe.on_message(7, "fail")

        request = await begin("disconnected")
        request.cancel()
        with pytest.raises(asyncio.CancelledError):
            await request
        assert model.events[-1] == "end disconnected"

        request = await begin("lost")
        command("break", "replies/7", "--now", "--yes", "--reason", "test")
        with pytest.raises(redlatch.LockLost):
            await request
        assert model.events[-1] == "end lost"

        assert await recipe.on_message(7, "last") == "last"

    asyncio.run(main())
