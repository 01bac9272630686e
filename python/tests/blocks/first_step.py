"""Loses locks whose leases still protect their blocks, and checks where each block stops.

It needs only the standard library, so that it runs on every Python. With a number as its argument,
it repeats each case that many times.
"""

import asyncio
import contextlib
import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from interrupts import LONG, lock, lose, main, names, raises_lost, work, work_while_watched

import redlatch
from redlatch._stopping import _tracing

cases = []


def case(function):
    cases.append(function)
    return function


def wait_until_watched():
    """Let the first step begin. Another thread runs the loop, which would count as the block's."""
    thread = threading.Thread(target=work_while_watched)
    thread.start()
    thread.join()


class Ledger:
    """Charges customers and records that. The lock is lost during the second charge."""

    def __init__(self):
        self.held, self.charged, self.recorded = None, [], []

    def charge(self, customer):
        self.charged.append(customer)
        if len(self.charged) == 2:
            lose(self.held, time_left=LONG)
            wait_until_watched()

    def record(self, customer):
        for _ in range(3):  # an inner loop is no place to stop
            time.sleep(0)
        self.recorded.append(customer)

    def bill(self, customer):
        self.charge(customer)
        self.record(customer)

    async def bill_async(self, customer):
        self.charged.append(customer)
        if len(self.charged) == 2:
            lose(self.held, time_left=LONG)
            await asyncio.to_thread(work_while_watched)
        for _ in range(3):
            await asyncio.sleep(0)
        self.recorded.append(customer)

    def check(self):
        assert self.charged == self.recorded == [0, 1], (self.charged, self.recorded)


# Each loop bills the customers from 0 to 9.
LOOPS = {
    "for": """
        for customer in range(10):
            ledger.charge(customer)
            ledger.record(customer)
    """,
    "while with a test": """
        customer = 0
        while customer < 10:
            ledger.bill(customer)
            customer += 1
    """,
    "while with a final break": """
        customers = itertools.count()
        while True:
            ledger.bill(customer := next(customers))
            if customer == 9:
                break
    """,
    "while that begins with try": """
        customers = iter(range(10))
        while True:
            try:
                ledger.bill(next(customers))
            except StopIteration:
                break
            except Exception:
                ledger.charged.append("the interrupt was taken for an item's failure")
    """,
    "continue in a handler": """
        for customer in range(10):
            try:
                ledger.bill(customer)
                raise KeyError
            except KeyError:
                continue
    """,
    "after a loop with a handler": """
        for attempt in range(2):
            try:
                1 / attempt
            except ZeroDivisionError:
                continue
        for customer in range(10):
            ledger.bill(customer)
    """,
    "inner loop in the same function": """
        for customer in range(10):
            ledger.charge(customer)
            for _ in range(3):
                abs(1)
            ledger.record(customer)
    """,
    "inner loop in a handler": """
        for customer in range(10):
            try:
                raise KeyError
            except KeyError:
                ledger.charge(customer)
                for _ in range(3):
                    abs(1)
                ledger.record(customer)
    """,
    "long body": "\n        for customer in range(10):\n            ledger.bill(customer)\n"
    + "            abs(customer)\n" * 100,
    "list comprehension": "\n        [ledger.bill(customer) for customer in range(10)]",
    "comprehension with a test": "\n        {each for each in range(10) if ledger.bill(each)}",
    "generator expression": "\n        list(ledger.bill(customer) for customer in range(10))",
    "any": "\n        any(ledger.bill(customer) for customer in range(10))",
    "over a generator": """
        for customer in (each for each in range(10)):
            ledger.bill(customer)
    """,
}

# Each place has a loop at LOOP. A loop outside the block does not count.
PLACES = {
    "block": """
def job(ledger):
  for _ in range(2):
    with lock() as ledger.held:LOOP
""",
    "function": """
def bill_all(ledger):
    try:LOOP
    finally:
        ledger.has_cleaned_up = True

def job(ledger):
    try:
        with lock() as ledger.held:
            (lambda: bill_all(ledger))()
    finally:
        assert ledger.has_cleaned_up
""",
}


def check_job(job):
    ledger = Ledger()
    with raises_lost():
        job(ledger)
    ledger.check()


def add_case(loop, place):
    def run():
        check_job(scope["job"])

    scope = {"itertools": itertools, "lock": lock, "__name__": "billing"}
    exec(PLACES[place].replace("LOOP", LOOPS[loop]), scope)
    run.__name__ = f"{loop}, in the {place}"
    case(run)


for loop, place in itertools.product(LOOPS, PLACES):
    add_case(loop, place)


def bill_all(ledger):
    for customer in range(10):
        ledger.bill(customer)


@case
def decorated_function():
    @redlatch.lock(name := next(names), ttl=LONG)
    def job(ledger):
        [hold] = [each for each in redlatch._holds._state.active.copy() if each.claim.name == name]
        [ledger.held] = hold.users
        bill_all(ledger)

    check_job(job)


@case
def mutex():
    def job(ledger):
        with (mutex := redlatch.mutex(next(names), ttl=LONG)):
            ledger.held = mutex.held
            bill_all(ledger)

    check_job(job)


@case
def exit_stack():
    def job(ledger):
        with contextlib.ExitStack() as stack:
            ledger.held = stack.enter_context(lock())
            for customer in range(10):
                ledger.bill(customer)

    check_job(job)


@case
def loop_of_a_library():
    """The encoder loops over a list, and calls default for each element."""

    def job(ledger):
        encoder = json.JSONEncoder(default=ledger.bill)
        with lock() as ledger.held:
            ledger.bill(0)
            list(encoder.iterencode([object(), object()]))

    ledger = Ledger()
    ledger.record = ledger.recorded.append  # without a loop of its own
    with raises_lost():
        job(ledger)
    assert len(ledger.recorded) == 3


@case
def loop_that_runs_once():
    """A retry loop has no second iteration, so the block runs to its end."""
    steps = []
    with raises_lost(), lock() as held:
        lose(held, time_left=LONG)
        wait_until_watched()
        for attempt in range(3):
            steps.append(attempt)
            if steps:  # the attempt has succeeded
                break
    assert steps == [0]


@case
def slow_item_is_interrupted_in_the_second_step():
    with raises_lost(), lock() as held:
        for _ in range(10):
            lose(held, time_left=0.05)
            work()


@case
def swallowed_interrupt_is_repeated_between_items():
    def job(ledger):
        with lock() as ledger.held:
            with contextlib.suppress(Exception):
                bill_all(ledger)
            ledger.check()
            for customer in itertools.count(2):
                ledger.bill(customer)

    ledger = Ledger()
    with raises_lost():
        job(ledger)
    assert ledger.charged == ledger.recorded


@case
def same_loop_in_a_healthy_block():
    def bill_until_over():
        with lock():
            while not is_over.is_set():
                bill_all(healthy)

    healthy, is_over = Ledger(), threading.Event()
    healthy.charge = id
    with ThreadPoolExecutor(1) as pool:
        other = pool.submit(bill_until_over)
        try:
            mutex()
        finally:
            is_over.set()
        other.result()


@case
def hot_inner_loop_is_not_traced():
    def count_calls(code, offset):
        calls.append(offset)
        return on_instruction(code, offset)

    calls, on_instruction = [], _tracing._on_instruction
    _tracing._on_instruction = count_calls
    ledger = Ledger()
    try:
        with raises_lost(), lock() as ledger.held:
            for customer in range(10):
                ledger.bill(customer)
                for _ in range(100_000):
                    abs(1)
    finally:
        _tracing._on_instruction = on_instruction
    assert len(calls) < 100_000


def check_coroutine(job):
    async def run(ledger):
        with raises_lost():
            await job(ledger)
        await asyncio.sleep(0)
        assert not asyncio.current_task().cancelling()

    asyncio.run(run(ledger := Ledger()))
    ledger.check()


async def bill_all_async(ledger):
    for customer in range(10):
        await ledger.bill_async(customer)


@case
def asynchronous_block():
    async def job(ledger):
        for _ in range(2):
            async with lock() as ledger.held:
                for customer in range(10):
                    await ledger.bill_async(customer)

    check_coroutine(job)


@case
def asynchronous_for():
    async def customers():
        for customer in range(10):
            yield customer

    async def job(ledger):
        async with lock() as ledger.held, contextlib.aclosing(customers()) as rows:
            async for customer in rows:
                await ledger.bill_async(customer)

    check_coroutine(job)


@case
def asynchronous_wrappers():
    @contextlib.asynccontextmanager
    async def wrapper():
        async with lock() as held:
            yield held

    async def in_wrapper(ledger):
        async with wrapper() as ledger.held:
            await bill_all_async(ledger)

    async def in_stack(ledger):
        async with contextlib.AsyncExitStack() as stack:
            ledger.held = await stack.enter_async_context(lock())
            await bill_all_async(ledger)

    check_coroutine(in_wrapper)
    check_coroutine(in_stack)


@case
def slow_item_is_canceled_in_the_second_step():
    async def job():
        async with lock() as held:
            lose(held, time_left=0.05)
            await asyncio.Event().wait()

    with raises_lost():
        asyncio.run(job())


if __name__ == "__main__":
    main(cases)
