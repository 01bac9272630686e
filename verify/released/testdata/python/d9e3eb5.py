"""Uses every name, option and attribute of the Python package of d9e3eb5. Do not change it."""

import asyncio
import datetime
import json
import math
import os
import pickle
import subprocess
import sys
import threading

import redlatch

HOUR = datetime.timedelta(hours=1)


def command(*args):
    subprocess.run([os.environ["REDLATCH_BIN"], *args], check=True, capture_output=True)


def error_of(kind, call):
    try:
        call()
    except kind as error:
        assert type(pickle.loads(pickle.dumps(error))) is type(error)
        return error
    raise AssertionError(f"{call} did not raise {kind.__name__}")


def locks(other):
    with redlatch.lock("a", ttl=HOUR, wait=math.inf, margin=1, max_hold=7200, note="n") as held:
        assert isinstance(held, redlatch.Held) and held.name == "a" and held.fence > 0
        held.check()
        held.renew(7200)
        with redlatch.lock("a", reentrant=True) as inner:
            assert inner.fence == held.fence
        error_of(redlatch.LockHeld, lambda: redlatch.acquire("a"))
        error = error_of(redlatch.LockHeld, lambda: other.acquire("a", wait=0))
        assert isinstance(error, redlatch.LockError)
        assert error.name == "a" and error.holder.pid == os.getpid()
        error_of(redlatch.LockHeld, lambda: other.acquire("a", max_attempts=1))

        status = redlatch.who("a")
        assert isinstance(status, redlatch.Status)
        name, state, (holder,), waiters = status
        assert (name, state, waiters) == (status.name, status.state, status.waiters)
        assert (name, state, waiters) == ("a", "held", ()) and status.holders == (holder,)
        assert isinstance(holder, redlatch.Holder)
        assert holder._fields == ("owner", "host", "pid", "command", "note", "fence", "since")
        assert (holder.note, holder.fence) == ("n", held.fence) and holder.since.tzinfo

    with redlatch.lock("r", shared=True), other.lock("r", shared=True, wait=0):
        error_of(redlatch.LockHeld, lambda: other.acquire("r", wait=0))
    with redlatch.lock("s", slots=2, auto_renew=False), other.lock("s", slots=2, wait=0):
        assert redlatch.who("s").state == "full"
    assert isinstance(redlatch.lock("a"), redlatch.Lock)

    @redlatch.lock("orders/{order}", on_lost="kill")
    def ship(order):
        return other.who("orders/7").state

    assert ship(7) == "held"
    error_of(ValueError, lambda: redlatch.acquire("a", ttl=-1))
    error_of(TypeError, lambda: redlatch.acquire("a", no_such_option=1))


def losses():
    lost = threading.Event()
    held = redlatch.acquire("broken", on_lost=lambda _: lost.set())
    command("break", "--yes", "--now", "--reason", "r", "broken")
    error_of(redlatch.LockLost, held.renew)
    lost.wait()
    error_of(redlatch.LockLost, held.check)

    def block():
        with redlatch.lock("interrupted", max_hold=0.2, on_lost="interrupt"):
            threading.Event().wait()

    error_of(redlatch.LockLost, block)


def jobs():
    @redlatch.once("report/{kind}", slot="{day}", keep=HOUR, history=True, expect=HOUR)
    def report(kind, day):
        return {"rows": 3}

    assert report("sales", "monday") == {"rows": 3}
    done = error_of(redlatch.AlreadyDone, lambda: report("sales", "monday"))
    assert json.loads(done.result) == {"rows": 3} and done.by and done.at and not done.failed

    job = redlatch.once("import", per="month", tz="Europe/Berlin", wait=0, ttl=HOUR, note="n")
    assert isinstance(job, redlatch.Once)
    with job as run:
        assert isinstance(run, redlatch.Run)
        run.result = "text"
    with redlatch.once("window", every=HOUR, max_hold=7200, margin=1, on_lost=print, pause=True):
        pass
    redlatch.acquire("failing", history=True).release(failed=True)

    command("pause", "paused", "--for", "1h", "--reason", "upgrade")
    paused = error_of(redlatch.Paused, lambda: redlatch.acquire("paused", pause=True))
    assert paused.reason == "upgrade" and paused.by and paused.until

    assert redlatch.mark("event", every=HOUR) and not redlatch.mark("event", every=HOUR)
    assert redlatch.fill("rate", lambda: "1", keep=HOUR, ttl=60, wait=600, max_hold=600) == "1"
    assert redlatch.fill("rate", lambda: "2", keep=HOUR, note="n") == "1"


async def coroutines():
    async def load():
        return "loaded"

    async with redlatch.Client(os.environ["REDLATCH_URL"], namespace="ns", gaps=False) as client:
        async with client.lock("a") as held:
            await held.check_async()
            await held.renew_async()
            assert (await client.who_async("a")).state == "held"
            assert (await redlatch.who_async("a")).state == "free"
        async with client.once("job", every=HOUR) as run:
            run.result = "text"
    held = await redlatch.acquire_async("a")
    await held.release_async(failed=False)
    assert await redlatch.mark_async("async event", slot="s", keep=HOUR)
    assert await redlatch.fill_async("async rate", load, keep=HOUR) == "loaded"
    await redlatch.close_async()


def outage():
    with redlatch.Client(f"redis+unix://{os.environ['TMPDIR']}/no.sock") as client:
        error_of(redlatch.Unavailable, lambda: client.acquire("a", wait=0))


assert issubclass(redlatch.LocalStoreWarning, UserWarning)
with redlatch.Client() as second:
    locks(second)
losses()
jobs()
asyncio.run(coroutines())
outage()
redlatch.close()
subprocess.run([sys.executable, "-m", "redlatch", "version"], check=True, capture_output=True)
print("finished")
