"""Start a task for each line of input, and report its progress in lines of output.

The arguments are the store's URL and a namespace. The end of input closes the client.
python_proof_test.go defines the lines, and client_proof_test.go the operations and verdicts.
"""

import asyncio
import json
import logging
import sys
from contextlib import AbstractAsyncContextManager

import redlatch

WINDOW = 3600
LOCK_WAIT = 30
BRIEF_WAIT = 1
SHORT_WAIT = 0.09
FAILING_LOAD_TIME = 1
CROWD_NAME = "crowd"
SLOT_NAME = "a"
SEMAPHORE_NAME = "semaphore"
SEMAPHORE_SIZE = 100


def report(kind: str, **fields: str) -> None:
    sys.stdout.write(json.dumps({"kind": kind, **fields}) + "\n")
    sys.stdout.flush()


class WarningReporter(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        report("warning", message=record.getMessage())


class LoadFailedError(Exception):
    pass


def verdict(error: Exception) -> str:
    if isinstance(error, redlatch.LockLost):
        return "lost"
    if isinstance(error, redlatch.AlreadyDone):
        return "done"
    if isinstance(error, redlatch.Unavailable):
        return "outage" if error.outage else "busy"
    if isinstance(error, redlatch.LockHeld):
        return "held"
    if isinstance(error, LoadFailedError):
        return "load_failed"
    return "other"


class Worker:
    def __init__(self, client: redlatch.Client) -> None:
        self.client = client
        self.held: dict[str, redlatch.Held] = {}
        self.has_loaded = False

    async def serve(self, operation: str, name: str, seconds: float) -> None:
        try:
            await self.perform(operation, name, seconds)
        except Exception as error:
            message = f"{type(error).__name__}: {error}"
            report("returned", name=name, verdict=verdict(error), message=message)
        else:
            report("returned", name=name, verdict="ok")

    async def perform(self, operation: str, name: str, seconds: float) -> None:
        async def work() -> str:
            await asyncio.sleep(seconds)
            report("worked", name=name)
            return "value"

        async def fail_once() -> str:
            if self.has_loaded:
                return await work()
            self.has_loaded = True
            await asyncio.sleep(FAILING_LOAD_TIME)
            raise LoadFailedError("the first load has failed")

        match operation:
            case "acquire":
                self.held[name] = await self.client.acquire_async(name, ttl=seconds)
            case "release":
                await self.held.pop(name).release_async()
            case "mark":
                if await self.client.mark_async(name, every=WINDOW):
                    await work()
            case "fill":
                await self.client.fill_async(name, work, keep=WINDOW)
            case "fill_or_load":
                await self.client.fill_async(name, work, keep=WINDOW, on_unavailable="load")
            case "one_entry":
                await self.client.fill_async(CROWD_NAME, fail_once, keep=WINDOW)
            case _:
                async with self.block(operation, name):
                    await work()

    def block(self, operation: str, name: str) -> AbstractAsyncContextManager[object]:
        match operation:
            case "lock":
                return self.client.lock(name, wait=LOCK_WAIT)
            case "try_lock":
                return self.client.lock(name, wait=0)
            case "once":
                return self.client.once(name, every=WINDOW)
            case "hold_at_least":
                return self.client.lock(name, wait=0, hold_at_least=WINDOW)
            case "slots":
                return self.client.lock(SEMAPHORE_NAME, slots=SEMAPHORE_SIZE, wait=LOCK_WAIT)
            case "history":
                return self.client.lock(name, wait=LOCK_WAIT, pause=True, history=True)
            case "scheduled":
                return self.client.once(name, slot=SLOT_NAME, keep=3600, pause=True, history=True)
            case "brief_wait":
                return self.client.lock(name, wait=BRIEF_WAIT)
            case "one_read_lock":
                return self.client.lock(CROWD_NAME, shared=True, wait=LOCK_WAIT)
            case "one_lock":
                return self.client.lock(CROWD_NAME, wait=LOCK_WAIT)
            case "one_short_wait":
                return self.client.lock(CROWD_NAME, wait=SHORT_WAIT)
            case "one_short_read":
                return self.client.lock(CROWD_NAME, shared=True, wait=SHORT_WAIT)
            case "one_retry":
                return self.client.lock(CROWD_NAME, max_attempts=2)
            case "one_try_lock":
                return self.client.lock(CROWD_NAME, wait=0)
            case "one_job":
                slot = name.rpartition("/")[2]
                return self.client.once(CROWD_NAME, slot=slot, keep=3600, pause=True, history=True)
        raise ValueError(f"the Python worker has no operation {operation!r}")


async def main(url: str, namespace: str) -> None:
    logging.getLogger().addHandler(WarningReporter())
    requests = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(requests)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    tasks = set()  # the loop keeps only weak references
    async with redlatch.Client(url, namespace=namespace) as client:
        worker = Worker(client)
        async for line in requests:
            task = asyncio.create_task(worker.serve(**json.loads(line)))
            tasks.add(task)
            task.add_done_callback(tasks.discard)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
