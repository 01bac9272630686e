"""Makes the same seeded calls on redis-py's locks and on converted ones, and compares the effects.

No call waits, and no lease ends by itself, so the results do not depend on time.
"""

import asyncio
import inspect
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis
import redis.asyncio

from redlatch.redis_py import adopt

SEED = 1
STEPS = 200
NAMES = "a", "b:{x}", "c d/é"
SLOTS = 3
CALLS = {
    "acquire": 14,
    "enter": 10,
    "release": 10,
    "exit": 6,
    "extend": 5,
    "reacquire": 4,
    "owned": 5,
    "locked": 3,
}
WEIGHTS = {**CALLS, "replace": 8, "expire": 6, "pass_token": 3}


class Side:
    """A client and its lock objects. Its keys have their own prefix."""

    def __init__(self, client, prefix, threads, loop):
        self.client, self.prefix = client, prefix
        self.locks = {}
        self._threads, self._loop = threads, loop

    def run(self, thread, function):
        """Return the result of function(self), or the type of its error."""
        try:
            result = self._threads[thread].submit(self._call, function).result()
        except redis.RedisError as error:
            return type(error)
        return "itself" if result in self.locks.values() else result

    def _call(self, function):
        result = function(self)
        return self._loop.run_until_complete(result) if inspect.isawaitable(result) else result


class Model:
    """Applies random steps to redis-py's side and to the converted one."""

    def __init__(self, seed, server, sides):
        self.results = set()
        self._random, self._server, self._sides = random.Random(seed), server, sides
        self._last_holder = 0, 0
        self._began = time.monotonic()
        for slot in range(SLOTS):
            self._replace(slot)

    def step(self):
        [action] = self._random.choices(list(WEIGHTS), list(WEIGHTS.values()))
        slot, thread = self._random.randrange(SLOTS), self._random.choice([0, 0, 0, 1])
        if self._random.random() < 0.5:  # most calls have an effect only for a holder
            slot, thread = self._last_holder
        print(action, "in slot", slot, "on thread", thread)
        if action == "replace":
            self._replace(slot)
        elif action == "expire":
            self._server.delete(*(side.locks[slot].name for side in self._sides))
        elif action == "pass_token":
            self._pass_token(thread, slot, self._random.randrange(SLOTS))
        else:
            self._call(thread, slot, action)
        self._compare_keys()

    def _replace(self, slot):
        """Drop a lock object without releasing it, and create another."""
        name = self._random.choice(NAMES)
        options = {
            "timeout": self._random.choice([6000, 9000.5, None]),
            "thread_local": self._random.random() < 0.6,
        }
        print("  new lock", name, options)
        for side in self._sides:
            side.locks[slot] = side.client.lock(side.prefix + name, blocking=False, **options)

    def _pass_token(self, thread, source, target):
        def copy(side):
            token = getattr(side.locks[source].local, "token", None)
            side.locks[target].local.token = token

        print("  to slot", target)
        for side in self._sides:
            side.run(thread, copy)

    def _call(self, thread, slot, action):
        method, args = action, ()
        if action in ("enter", "exit"):
            is_async = isinstance(self._sides[0].client, redis.asyncio.Redis)
            method = f"__a{action}__" if is_async else f"__{action}__"
        if action == "exit":
            args = None, None, None
        if action == "extend":
            args = self._random.choice([3000, 4000.5]), self._random.random() < 0.5

        def call(side):
            lock = side.locks[slot]
            vars(lock.local).setdefault("token", None)  # redis-py sets it in only one thread
            return getattr(lock, method)(*args)

        expected, got = (side.run(thread, call) for side in self._sides)
        assert got == expected
        self.results.add(expected)
        if (action, expected) in (("acquire", True), ("enter", "itself")):
            self._last_holder = slot, thread

    def _compare_keys(self):
        for name in NAMES:
            expected, got = (self._server.pttl(side.prefix + name) for side in self._sides)
            # The sides write and read at different times. A negative value is not a duration.
            elapsed_ms = (time.monotonic() - self._began) * 1000
            assert got == pytest.approx(expected, abs=0 if expected < 0 else elapsed_ms), name


@pytest.mark.parametrize("renew", [False, True, "with"])
@pytest.mark.parametrize("module", [redis, redis.asyncio], ids=["threads", "asyncio"])
def test_converted_locks_behave_like_redis_pys(module, renew, redis_url, name, caplog):
    seed = f"{SEED}/{module.__name__}/{renew}"
    print("seed", seed)
    with ExitStack() as stack:
        server = stack.enter_context(redis.Redis.from_url(redis_url))
        threads = [stack.enter_context(ThreadPoolExecutor(1)) for _ in range(2)]
        loop = asyncio.new_event_loop()
        stack.callback(loop.close)
        old, new = (module.Redis.from_url(redis_url) for _ in range(2))
        sides = [
            Side(old, f"{name}:old:", threads, loop),
            Side(adopt(new, renew=renew), f"{name}:new:", threads, loop),
        ]
        for side in sides:
            stack.callback(side.run, 0, close)
        model = Model(seed, server, sides)
        for _ in range(STEPS):
            model.step()

    assert not caplog.messages  # a fallback would compare redis-py with itself
    errors = redis.exceptions.LockError, redis.exceptions.LockNotOwnedError
    assert model.results == {True, False, None, "itself", *errors}


def close(side):
    return getattr(side.client, "aclose", side.client.close)()
