"""Forgets many cached values at once, through a generation in their names.

Call `generation.forget()` after the change is committed. A later call of `price` then gets a new
generation, so it finds neither an earlier value nor the result of a load that is still in progress.
The old entries stay in the cache until they expire.

The generation is random, because a counter that the cache evicts would restart and revive old
entries. If the generation expires or is evicted, every price is loaded again.
"""

import os
import uuid

import redis

import redlatch
import shop

cache = redis.Redis.from_url(os.environ["CACHE_URL"])


@redlatch.cached("generations/prices", keep=86400, cache=cache)
def generation() -> str:
    """Return the generation of all prices."""
    return uuid.uuid4().hex


@redlatch.cached("prices/{generation}/{product_id}", keep=60, cache=cache)
def _price(generation: str, product_id: int) -> int:
    return shop.load_price(product_id)


def price(product_id: int) -> int:
    """Return a product's price in cents."""
    return _price(generation(), product_id)
