"""Uses all that the Python package gained in 2f74d14. Do not change it."""

import asyncio
import inspect
import os
import subprocess
import types

import redlatch

HOUR = 3600


def command(*args):
    run = subprocess.run([os.environ["REDLATCH_BIN"], *args], check=True, capture_output=True)
    return run.stdout.decode()


def error_of(kind, call):
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"{call} did not raise {kind.__name__}")


class Cache(dict):
    def set(self, key, value, seconds):
        assert isinstance(value, bytes) and isinstance(seconds, int)
        self[key] = value


class Cursor:
    """The part of a psycopg cursor that guard_transaction uses."""

    connection = types.SimpleNamespace(info=types.SimpleNamespace(transaction_status=2))

    def __init__(self, rowcount):
        self.rowcount = rowcount
        self.parameters = []

    def execute(self, query, parameters):
        self.parameters.append(parameters)


def clients():
    events = []
    url = os.environ["REDLATCH_URL"]
    redlatch.configure(url, namespace="ns", gaps=False, owner="ann", on_event=events.append)
    with redlatch.lock("a", labels={"k": "v"}):
        assert redlatch.who("a").holders[0].owner == "ann"
        assert '"labels":{"k":"v"}' in command("who", "--json", "ns/a")
    assert [(event.kind, event.name, event.error) for event in events] == [
        ("acquired", "a", None),
        ("released", "a", None),
    ]
    assert isinstance(events[0], redlatch.Event) and events[0].seconds >= 0
    redlatch.configure()
    with redlatch.Client(url, owner="bob", profile=None, on_event=None) as client:
        client.configure(url, owner="eve")
        with client.lock("a"):
            assert redlatch.who("a").holders[0].owner == "eve"


def locks():
    with redlatch.lock_all(["b", "a"], wait=0, ttl=HOUR) as held:
        assert isinstance(held, redlatch.HeldAll) and sorted(held.fences) == ["a", "b"]
    assert isinstance(redlatch.lock_all(["a"]), redlatch.LockAll)
    redlatch.acquire_all(["a", "b"], shared=True).release()
    with redlatch.lock("s", slots=3, weight=2):
        error_of(redlatch.LockHeld, lambda: redlatch.acquire("s", slots=3, weight=2, wait=0))
    with redlatch.lock("sealed", hold_at_least=HOUR):
        pass
    error_of(redlatch.LockHeld, lambda: redlatch.acquire("sealed", wait=0))
    assert redlatch.escape("a/b") == redlatch.escape(b"a/b") == "a%2Fb"

    held = redlatch.acquire("passed", ttl=HOUR)
    assert len(held.digest) == 16 and 0 < held.remaining <= HOUR
    token = held.detach(ttl=HOUR)
    with redlatch.resume("passed", token, ttl=HOUR, margin=1, auto_renew=True) as resumed:
        assert resumed.fence >= held.fence
    error_of(redlatch.LockLost, redlatch.resume("passed", token).__enter__)

    assert redlatch.elect("leader", lambda held: held.name, note="n", ttl=HOUR) == "leader"


def guards():
    assert "redlatch_fences" in redlatch.FENCE_SCHEMA
    assert "redlatch_fences" in redlatch.MYSQL_FENCE_SCHEMA
    with redlatch.lock("guarded") as held:
        cursor = Cursor(rowcount=1)
        held.guard_transaction(cursor)
        held.guard_transaction(cursor, resource="other")
        assert ("guarded", held.fence, held.digest) in cursor.parameters
        assert ("other", held.fence, held.digest) in cursor.parameters
        error = error_of(redlatch.LockError, lambda: held.guard("return 1", keys=["k"], args=[1]))
        assert not isinstance(error, redlatch.LockLost)  # files cannot run a script

    def late_write():
        with redlatch.lock("guarded") as held:
            held.guard_transaction(Cursor(rowcount=0))

    error_of(redlatch.LockLost, late_write)


def jobs():
    with redlatch.lock("nightly", expect_at="0 2 * * *", expect_within=HOUR, tz="Asia/Tokyo"):
        pass
    assert '"cron":"0 2 * * *"' in command("history", "--json", "nightly")

    def fail(slot, **options):
        with redlatch.once("import", slot=slot, **options):
            raise KeyError("row")

    error_of(KeyError, lambda: fail("a", attempts=1))
    error_of(redlatch.AttemptsSpent, lambda: fail("a", attempts=1))
    error_of(KeyError, lambda: fail("b", keep_failed=True, fingerprint="f"))
    assert error_of(redlatch.AlreadyDone, lambda: fail("b", fingerprint="f")).failed
    assert redlatch.reset("import", slot="b") and not redlatch.reset("import", slot="b")


def caches():
    cache: redlatch.Cache = Cache()
    for name, value in ("text", "a"), ("bytes", b"\xff"), ("json", {"a": [1]}):
        assert redlatch.fill(name, lambda v=value: v, keep=HOUR, cache=cache, labels={}) == value
        assert redlatch.fill(name, lambda: "new", keep=HOUR, cache=cache) == value
        redlatch.forget(name, cache=cache)
        assert redlatch.fill(name, lambda: "new", keep=HOUR, cache=cache) == "new"
    assert redlatch.fill("rate", lambda: "1", keep=HOUR) == "1"
    redlatch.forget("rate", wait=HOUR)
    assert redlatch.fill("rate", lambda: "2", keep=HOUR) == "2"


async def coroutines():
    async def load():
        return [1]

    async def lead(held):
        return held.name

    async with redlatch.lock_all(["a", "b"]) as held:
        await held.guard_transaction_async(Cursor(rowcount=1))
    await (await redlatch.acquire_all_async(["a", "b"])).release_async()
    token = await (await redlatch.acquire_async("passed")).detach_async(HOUR)
    async with redlatch.resume("passed", token) as held:
        assert inspect.iscoroutinefunction(held.guard_async)
    assert await redlatch.elect_async("leader", lead) == "leader"
    assert not await redlatch.reset_async("import", slot="c")
    cache = Cache()
    assert await redlatch.fill_async("list", load, keep=HOUR, cache=cache) == [1]
    await redlatch.forget_async("list", cache=cache)
    await redlatch.close_async()


clients()
locks()
guards()
jobs()
caches()
asyncio.run(coroutines())
redlatch.close()
print("finished")
