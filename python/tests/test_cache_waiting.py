"""How long a caller of fill waits if values do not stay in the cache."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

import redlatch
from redlatch import _agent, _fill
from support import LONG, DictCache, is_held, until


@pytest.mark.parametrize("asynchronous", [False, True])
def test_callers_share_a_load_that_began_after_they_called(asynchronous):
    cache, loads = DictCache(), []

    def load():
        loads.append(len(loads) + 1)
        if len(loads) == 1:
            redlatch.forget("x", cache=cache)
            later.extend(pool.submit(call, client) for client in clients)
            until(lambda: len(redlatch.who("x@fill").waiters) == len(clients))
        redlatch.forget("x", cache=cache)
        return loads[-1]

    def call(client):
        if not asynchronous:
            return client.fill("x", load, keep=LONG, cache=cache)
        fill = client.fill_async("x", lambda: asyncio.to_thread(load), keep=LONG, cache=cache)
        return asyncio.run(fill)

    with ExitStack() as stack, ThreadPoolExecutor(3) as pool:
        clients, later = [stack.enter_context(redlatch.Client()) for _ in range(3)], []
        assert call(redlatch) == 1
        assert [result.result() for result in later] == [2, 2, 2]
    assert call(redlatch) == 3


def test_caller_whose_wait_ends_uses_a_value_that_was_not_announced():
    cache, loaded = DictCache(), DictCache()
    redlatch.fill("x", lambda: "value", keep=LONG, cache=loaded)
    redlatch.forget("x@fill")

    # As if the lock store hangs after a load has begun: its value arrives, but its lock remains.
    with redlatch.lock("x@fill"), redlatch.Client(on_event=lambda _: cache.update(loaded)) as other:
        assert other.fill("x", str, keep=LONG, cache=cache, wait=0) == "value"
        other.configure(on_event=None)
        other.forget("x", cache=cache)
        with pytest.raises(redlatch.LockHeld):
            other.fill("x", str, keep=LONG, cache=cache, wait=0)


def test_unreliable_load_key_does_not_defeat_forget():
    cache, hidden = DictCache(), []

    def get(key):
        return hidden.pop() if hidden and key == "redlatch:load:x" else dict.get(cache, key)

    def set_unless_load(key, value, seconds):
        if key != "redlatch:load:x":
            cache[key] = value

    for edit in range(5):
        assert redlatch.fill("x", lambda edit=edit: edit, keep=LONG, cache=cache) == edit
        redlatch.forget("x", cache=cache)
        cache.get, cache.set, hidden[:] = get, set_unless_load, [None] * (edit % 2)


def test_caller_loads_for_itself_after_two_dropped_values(monkeypatch):
    cache, loads = DictCache(), []
    cache.set = lambda key, value, seconds: None
    call = _agent.Supervisor.call

    def overtake():
        loads.append("other")
        other.fill("x", str, keep=LONG, cache=cache)

    async def overtaken_call(self, transport, op, name, /, **fields):
        response = await call(self, transport, op, name, **fields)
        if op == "forget" and len(loads) < 5:
            overtake()
        return response

    def load():
        loads.append("locked" if is_held("x@fill") else "unlocked")

    monkeypatch.setattr(_fill, "_NOTIFY_MS", LONG * 1000)
    monkeypatch.setattr(_agent.Supervisor, "call", overtaken_call)
    with redlatch.Client() as other:
        overtake()
        redlatch.fill("x", load, keep=LONG, cache=cache)
    assert loads == ["other", "other", "unlocked"]
