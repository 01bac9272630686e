"""A torture worker that locks through the public API of the Python package or of redis-py.

It reads a WorkerConfig of the Go package torture, and runs until SIGTERM. Its contenders compete
with the other workers. With an agent, it also runs three probes, whose locks nobody else wants:

- One nearly always holds a lock, so a fault meets a release.
- One nearly never does, so a fault meets an acquire.
- One holds each lock for longer than its TTL, so the lock must be renewed.

A worker with converted locks has a fourth probe, which holds locks without an expiry.
"""

import asyncio
import itertools
import json
import math
import os
import signal
import time
import traceback
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from random import Random
from typing import Any

import agent
from clients import REDIS_ERRORS, Busy, Config, Lost, Misread, Native, Outage, RedisPy
from history import Log, now

SECOND = 1e9  # the configuration has nanoseconds
LONG_TTL = 120.0  # outlasts every fault
PROBE_WAIT = 1.0
POLL_INTERVAL = 0.2
PROBE_IDLE = 1.0  # long beside a call, so that a fault nearly always begins between two calls
NO_EXPIRY_STAMPS = 10  # per hold, with PROBE_IDLE between them
STAMP_INTERVAL = 0.05
TRUSTED_PART = 0.5  # of a confirmed lease; the rest allows for margins and clock drift

Turn = Callable[[Random], Coroutine[Any, Any, None]]


class Call:
    """One attempt to lock, and the resulting hold."""

    def __init__(self, worker: Worker, name: str | None = None) -> None:
        """Prepare a call for a contended name, or for a new one if name is None."""
        self._worker, self._number = worker, next(worker.calls)
        self._is_probe = name is None
        self._name = name or f"{worker.probe_prefix}/{self._number}"
        self._held: Any = None
        self._trusted_until = 0.0
        self._loss: Lost | None = None
        self.fence: int | None = None
        self.must_be_renewed = False

    async def run(self, ttl: float, wait: float, work: Callable[[Call], Awaitable[None]]) -> None:
        """Acquire the lock, do the work, release the lock, and record the outcome."""
        began, was_served = now(), self._worker.served
        self._record("want", began)
        if self._is_probe:  # a contended lock may be handed over with an older lease
            self._trusted_until = began + ttl * TRUSTED_PART
        outcome = await self._outcome(ttl, wait, work)
        if self._held is None:
            self._record("gave", now(), outcome)
            await self._worker.sleep(POLL_INTERVAL)
            return
        if self.fence is None and self._worker.has_agent:
            # On a slow machine, an agent can fail to start and a short lease can pass in transit.
            kind = "fallback" if was_served and ttl >= LONG_TTL else "permitted fallback"
            outcome = f"{kind}: {self._worker.process}/{self._number} got redis-py's own lock"
        self._record("ended", now(), outcome)

    async def _outcome(
        self, ttl: float, wait: float, work: Callable[[Call], Awaitable[None]]
    ) -> str:
        client = self._worker.client
        try:
            async with client.hold(self._worker.key_prefix + self._name, ttl, wait) as self._held:
                self.fence = client.fence(self._held)
                if self.fence is not None:
                    self._worker.served = True
                try:
                    await work(self)
                except Lost as loss:  # the release may raise another error
                    self._record_loss(loss)
        except Lost as loss:
            self._record_loss(loss)
        except Busy:
            return "held by others"
        except Outage as error:
            return f"unavailable: {error}"
        except Exception:
            return f"unexpected error: {traceback.format_exc()}"
        return f"lost: {self._loss}" if self._loss else "released"

    def _record_loss(self, loss: Lost) -> None:
        """Record the first report of a loss, with the evidence against it."""
        if self._loss or self._held is None:
            return
        self._loss, at = loss, now()
        if isinstance(loss, Misread):
            self._record("misread", at, str(loss))
        elif at < self._trusted_until:
            self._record("lost early", at, str(loss))
        elif self.must_be_renewed and self._worker.served:
            self._record("lapsed", at, str(loss))
        elif self.fence is not None:
            self._record("lost", at)

    async def stamp(self) -> None:
        """Record the hold if it is valid. It must read the clock first; see package history."""
        at = now()
        remaining = await self._worker.client.confirm(self._held)
        if remaining > 0:
            self._trusted_until = max(self._trusted_until, at + remaining * TRUSTED_PART)
            self._record("hold", at, "unfenced" if self.fence is None else "")

    async def stamp_for(self, seconds: float) -> None:
        end = now() + seconds
        await self.stamp()
        while now() < end and not self._worker.stopping:
            await self._worker.sleep(STAMP_INTERVAL)
            await self.stamp()

    def _record(self, kind: str, at: float, note: str = "") -> None:
        fence = self.fence or 0
        self._worker.log.add(kind, at, name=self._name, call=self._number, fence=fence, note=note)


class Worker:
    def __init__(self, config: Config) -> None:
        self._config, self._python = config, config["Python"]
        self.process: str = config["Process"]
        self.key_prefix: str = self._python["Prefix"]
        self.probe_prefix = f"{self._python['ProbeTag']}/{self.process}"
        self.log = Log(config["Dir"], self.process)
        self.calls = itertools.count(1)
        self.has_agent: bool = self._python["API"] != "unconverted"
        self.served = False  # whether an agent has granted a lock
        self.stopping = False
        self.client = self._connect()

    def _connect(self) -> Native | RedisPy:
        is_native = self._python["API"] in ("redlatch.lock", "configure(client)")
        while True:
            with suppress(Outage):  # a cluster client connects eagerly
                return Native(self._config) if is_native else RedisPy(self._config)
            time.sleep(POLL_INTERVAL)

    def run(self) -> None:
        signal.signal(signal.SIGTERM, self._stop)
        loops = [self._repeat(turn, number) for number, turn in enumerate(self._turns())]
        if self._python["Asyncio"]:
            asyncio.run(_gather(loops))
            return
        with ThreadPoolExecutor(len(loops)) as threads:
            futures = [threads.submit(_run_blocking, loop) for loop in loops]
            # If another thread receives a signal, its handler runs only when this one wakes.
            while not self.stopping:
                time.sleep(POLL_INTERVAL)
        for future in futures:
            future.result()

    def _turns(self) -> list[Turn]:
        """Return what each thread or task repeats."""
        if self._python["Quiet"]:
            return [self._probe_release]
        contenders: list[Turn] = [self._contend] * self._config["Goroutines"]
        if not self.has_agent:
            return contenders
        probes: list[Turn] = [self._probe_release, self._probe_acquire, self._probe_renewal]
        if self._python["API"] == "converted":
            probes.append(self._probe_no_expiry)
        return contenders + probes

    def _stop(self, *_: object) -> None:
        self.stopping = True

    async def sleep(self, seconds: float) -> None:
        if self._python["Asyncio"]:
            await asyncio.sleep(seconds)
        else:
            time.sleep(seconds)

    async def _repeat(self, turn: Turn, number: int) -> None:
        random = Random(f"{self._config['Seed']}/{self.process}/{number}")
        while not self.stopping:
            await turn(random)

    async def _contend(self, random: Random) -> None:
        """Hold a shared name for 0.1 to 3 times the pace, favoring short holds."""
        pace = self._config["Pace"] / SECOND
        seconds = 0.1 * math.exp(random.random() * math.log(30)) * pace
        wait = 0 if random.randrange(8) == 0 else random.random() * 8 * pace
        call = Call(self, random.choice(self._config["Names"]))
        await call.run(self._config["TTL"] / SECOND, wait, lambda call: call.stamp_for(seconds))

    async def _probe_release(self, _: Random) -> None:
        async def work(call: Call) -> None:
            await call.stamp()
            if call.fence is not None:
                self._kill_agent_if_requested()
            await self.sleep(PROBE_IDLE)  # a stamp would wait for the end of a stall

        await Call(self).run(LONG_TTL, PROBE_WAIT, work)

    async def _probe_acquire(self, _: Random) -> None:
        await Call(self).run(LONG_TTL, PROBE_WAIT, Call.stamp)
        await self.sleep(PROBE_IDLE)

    async def _probe_renewal(self, _: Random) -> None:
        ttl = self._python["RenewalProbeTTL"] / SECOND
        call = Call(self)
        call.must_be_renewed = True
        await call.run(ttl, PROBE_WAIT, lambda call: call.stamp_for(ttl * 1.1))

    async def _probe_no_expiry(self, _: Random) -> None:
        async def work(call: Call) -> None:
            for _ in range(NO_EXPIRY_STAMPS):
                with suppress(*REDIS_ERRORS):  # the lock must outlast an outage
                    await call.stamp()
                if self.stopping:
                    return
                await self.sleep(PROBE_IDLE)

        await Call(self).run(math.inf, PROBE_WAIT, work)

    def _kill_agent_if_requested(self) -> None:
        request = self._python["KillRequest"]
        if not os.path.exists(request) or (pid := agent.oldest()) is None:
            return
        os.remove(request)
        self.log.add("broke", now(), note="kill agent")
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        self.log.add("healed", now())


async def _gather(loops: list[Coroutine[Any, Any, None]]) -> None:
    await asyncio.gather(*loops)


def _run_blocking(loop: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine that never suspends, so that its thread has no event loop."""
    with suppress(StopIteration):
        loop.send(None)
        raise RuntimeError("a blocking client suspended")


if __name__ == "__main__":
    Worker(json.loads(os.environ["REDLATCH_TORTURE_ORDERS"])).run()
