"""Checks that each kind of block holds its lock exactly until it ends, however it is entered.

Usage: wrappers.py REDIS_URL [greenlets] [cython] [coverage]

Without arguments, it needs no library.
"""

import _thread
import contextlib
import functools
import gc
import inspect
import io
import pdb
import signal
import sys
import threading
import uuid
from unittest import mock

import redlatch

LONG = 3600
NO_ERROR = None, None, None


def statement(lock, work):
    with lock:
        work()


def by_hand(lock, work):
    lock.__enter__()
    work()
    lock.__exit__(*NO_ERROR)


def dropping(look_up):
    """Return a wrapper that keeps the result of a lookup only until it has entered the block."""

    def wrapper(lock, work):
        found = look_up(lock)
        lock.__enter__()
        del found
        work()
        lock.__exit__(*NO_ERROR)

    return wrapper


def bind_exit(lock):
    return inspect.getattr_static(type(lock), "__exit__").__get__(lock, type(lock))


def called_exit(lock):
    leave = bind_exit(lock)
    with contextlib.suppress(RuntimeError, ValueError):  # nothing is held
        leave(*NO_ERROR)
    return leave


def beside_another_exit(lock, work):
    """The bound __exit__ of another lock is called and dropped."""
    leave = bind_exit(redlatch.lock("other"))
    lock.__enter__()
    leave(*NO_ERROR)
    del leave
    work()
    lock.__exit__(*NO_ERROR)


def in_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    thread.join()


def entered_in_a_thread(lock, work):
    in_thread(lock.__enter__)
    work()
    lock.__exit__(*NO_ERROR)


def stacked(lock, work):
    with contextlib.ExitStack() as stack:
        stack.enter_context(lock)
        moved = stack.pop_all()
    statement(moved, work)


def pushed(lock, work):
    with contextlib.ExitStack() as stack:
        stack.push(lock.__exit__)
        lock.__enter__()
        work()


def proxied(lock, work):
    class Proxy:
        __enter__ = property(lambda _: lock.__enter__)
        __exit__ = property(lambda _: lock.__exit__)

    statement(Proxy(), work)


def suspended(lock):
    with lock:
        yield


def generator(lock, work):
    statement(contextlib.contextmanager(suspended)(lock), work)


def generator_in_threads(lock, work):
    steps = suspended(lock)
    in_thread(steps.__next__)
    work()
    in_thread(steps.close)


def collected_generator(lock, work):
    """The collector clears weak references before it runs the rest of the block."""

    def steps(cycle):
        with lock:
            try:
                yield
            finally:
                work()

    cycle = []
    cycle.append(steps(cycle))
    next(cycle[0])
    del cycle
    gc.collect()


def debugged(lock, work):
    commands = io.StringIO("p lock.__exit__, locals()\nnext\n" * 3 + "continue\n")
    output, tracer = io.StringIO(), sys.gettrace()
    debugger = pdb.Pdb(stdin=commands, stdout=output, nosigint=True, readrc=False)
    debugger.runcall(statement, lock, work)
    sys.settrace(tracer)
    assert "-> work()" in output.getvalue()


def inspected_at_each_line(lock, work):
    """An editor's debugger shows the lock's attributes while it steps through __enter__."""
    shown = {}

    def trace(frame, event, argument):
        shown.update(frame=frame, exit=lock.__exit__)
        return trace

    tracer = sys.gettrace()
    sys.settrace(trace)
    with lock:
        sys.settrace(tracer)
        shown.clear()
        work()


def switched_greenlet(lock, work):
    from greenlet import getcurrent, greenlet

    child = greenlet(statement)
    child.switch(lock, getcurrent().switch)
    work()
    child.switch()


def dropped_greenlet(lock, work):
    from greenlet import getcurrent, greenlet

    def pause():
        try:
            getcurrent().parent.switch()
        finally:
            work()

    greenlet(statement).switch(lock, pause)


def compiled_wrappers():
    import compiled

    manager = contextlib.contextmanager(compiled.generator)
    return [
        compiled.statement,
        lambda lock, work: statement(compiled.Validating(lock), work),
        lambda lock, work: statement(manager(lock), work),
    ]


WRAPPERS = [
    statement,
    by_hand,
    dropping(lambda lock: lock.__exit__),
    dropping(bind_exit),
    dropping(called_exit),
    dropping(inspect.getmembers),
    dropping(mock.create_autospec),
    beside_another_exit,
    entered_in_a_thread,
    stacked,
    pushed,
    proxied,
    generator,
    generator_in_threads,
    collected_generator,
    debugged,
    inspected_at_each_line,
]


def check_wrapper(create, wrapper):
    name = uuid.uuid4().hex
    lock, holders = create(name), []

    def work():
        gc.collect()
        # The wait lets a release in flight arrive. A slow store may not respond within it.
        with contextlib.suppress(redlatch.LockHeld, redlatch.Unavailable):
            redlatch.acquire(name, wait=0.01).release()
        holders.extend(redlatch.who(name).holders)

    wrapper(lock, work)
    assert holders, f"{wrapper} released {lock} early"
    assert not redlatch.who(name).holders, f"{wrapper} kept {lock}"


def check_interruption(create):
    name = uuid.uuid4().hex
    lock = create(name)
    signals = map(_thread.interrupt_main, [signal.SIGINT])
    try:
        with lock:
            [_] = signals  # a native operation, after which the signal is still pending
    except KeyboardInterrupt:  # the traceback exists throughout this clause
        redlatch.acquire(name, wait=60).release()
    else:
        raise AssertionError("the signal's exception was swallowed")


def main(url=None, *extras):
    signal.signal(signal.SIGINT, signal.default_int_handler)
    redlatch.configure(f"{url}?prefix=" if url else "mem:")
    kinds = [
        lambda name: redlatch.lock(name, ttl=LONG),
        lambda name: redlatch.lock_all([name, f"{name}/2"], ttl=LONG),
        lambda name: redlatch.once(name, every=LONG, ttl=LONG),
        lambda name: redlatch.mutex(name, ttl=LONG),
    ]
    if url:
        import redis

        from redlatch.redis_py import adopt

        client = adopt(redis.Redis.from_url(url), renew="with")
        kinds.append(functools.partial(client.lock, timeout=LONG, thread_local=False))
    wrappers = WRAPPERS.copy()
    if "greenlets" in extras:
        wrappers += [switched_greenlet, dropped_greenlet]
    if "cython" in extras:
        wrappers += compiled_wrappers()
    gc.freeze()
    for create in kinds:
        for wrapper in wrappers:
            check_wrapper(create, wrapper)
        if "coverage" in extras:
            continue  # its tracer can receive the exception, and Python then never calls __exit__
        for _ in range(20):  # enough for the interpreter to specialize the code
            check_interruption(create)


if __name__ == "__main__":
    main(*sys.argv[1:])
