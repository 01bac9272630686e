"""Runs the programs in examples/python."""

import signal
import subprocess
import sys

import pytest
import redis

import recipes
import redlatch
from golang import REPOSITORY
from support import LONG, command, until

EXAMPLES = REPOSITORY / "examples" / "python"
STOCK = 10
ORDERS = "examples:sale:orders"


def run(program, *args):
    return subprocess.check_output([sys.executable, EXAMPLES / program, *args], text=True)


def test_order():
    assert run("order.py") == "shipped order 42\norder 42 was already shipped\n"


def test_nightly():
    recipes.avoid_hour(2)
    assert run("nightly.py") == "writing the report\n" + "result: 1200 rows\n" * 3


def test_cache():
    assert run("cache.py") == "requests: 100, queries: 1, value: tea, coffee, cocoa\n"


# A buyer that stops before or after the example's write, and continues on proceed().
BUYER = """
sys.path.insert(0, {examples!r})
import flashsale, redis
exec(NO_INTERRUPTS)

def stop(point):
    if point == {point!r}:
        say("stopped")
        input()

def guard(*args, guard=redlatch.Held.guard, **options):
    stop("before the write")
    guard(*args, **options)
    stop("after the write")

redlatch.Held.guard = guard
try:
    say(flashsale.buy(redis.Redis.from_url(os.environ["REDLATCH_URL"]), {buyer!r}))
except redlatch.LockLost:
    say("lost")
"""


@pytest.fixture
def server(monkeypatch, private_redis_url):
    """A client of the sale's Redis server. No lease expires during the test."""
    monkeypatch.setenv("REDLATCH_URL", private_redis_url)
    monkeypatch.setenv("REDLATCH_TTL", f"{LONG}s")
    monkeypatch.syspath_prepend(EXAMPLES)
    with redis.Redis.from_url(private_redis_url, decode_responses=True) as client:
        yield client


def test_killed_buyers_sell_exactly_the_stock(server, start):
    import flashsale

    def start_buyer(buyer, point):
        child = start(BUYER.format(examples=str(EXAMPLES), buyer=buyer, point=point))
        if point:
            assert child.read() == "stopped"
        return child

    def kill(child):
        child.kill()
        assert child.wait() == -signal.SIGKILL

    holder = start_buyer("killed before the write", "before the write")
    waiter = start_buyer("killed while waiting", None)
    until(lambda: redlatch.who("examples/sale").waiters)
    kill(waiter)
    kill(holder)
    kill(start_buyer("killed after the write", "after the write"))
    assert flashsale.buy(server, "killed after the write")  # a retry takes no second item
    assert server.smembers(ORDERS) == {"killed after the write"}

    # This buyer has seen an item in stock, but loses the lock while the others buy all of them.
    late = start_buyer("late", "before the write")
    command("break", "examples/sale", "--now", "--yes", "--reason", "test")
    winners = {buyer for buyer in map(str, range(2 * STOCK)) if flashsale.buy(server, buyer)}
    late.proceed()
    assert late.finish() == ["lost"]

    assert len(winners) == STOCK - 1
    assert server.smembers(ORDERS) == winners | {"killed after the write"}
