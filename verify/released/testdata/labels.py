"""Usage: labels.py URL STEP. Runs one step on entries of cached, with and without a cache."""

import sys
import uuid
from datetime import date
from decimal import Decimal

import redis

import redlatch

url, step = sys.argv[1:]
ID = uuid.UUID(int=1)

# Each call has a lookalike, which prints the same name.
CALLS = [
    ((7, "a"), ("7", "a")),
    (("8", "a"), (8, "a")),
    ((None, "a"), ("None", "a")),
    ((ID, "a"), (str(ID), "a")),
    ((Decimal("1.5"), "a"), (1.5, "a")),
    ((date(2020, 1, 2), "a"), ("2020-01-02", "a")),
    (((1, "b"), "a"), ("(1, 'b')", "a")),
    (("a/b", "c"), ("a", "b/c")),
    (("a//b", 7), ("a//b", "7")),  # the name is hashed
]


class Cache:
    server = redis.Redis.from_url(url)

    def get(self, key):
        return self.server.get(key)

    def set(self, key, value, seconds):
        self.server.set(key, value, ex=seconds)


redlatch.configure(url)
for cache in Cache(), None:

    @redlatch.cached("items/{first}/{second}", keep=3600, cache=cache)
    def load(first, second):
        return f"{step} {first!r} {second!r}"

    for call, lookalike in CALLS:
        if step == "load":
            load.forget(*call)
        first, second = lookalike if step == "miss-lookalike" else call
        loading_step = "load" if step == "hit" else step
        assert load(first, second) == f"{loading_step} {first!r} {second!r}", (first, second)
print("finished")
