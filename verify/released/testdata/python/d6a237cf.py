"""Uses all that the Python package gained in d6a237cf. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import asyncio
import sys

import redlatch

HOUR = 3600
URL = sys.argv[1]


async def canceled_load():
    started = asyncio.Event()

    async def hang():
        started.set()
        await asyncio.Event().wait()

    async def load():
        return "value"

    first = asyncio.create_task(redlatch.fill_async("entry", hang, keep=HOUR))
    await started.wait()
    others = asyncio.gather(*(redlatch.fill_async("entry", load, keep=HOUR) for _ in range(3)))
    first.cancel()
    assert await others == ["value"] * 3


async def end_of_a_term():
    started = asyncio.Event()
    workers = []

    async def work():
        started.set()
        await asyncio.Event().wait()

    async def lead(held):
        workers.append(asyncio.create_task(work()))
        await asyncio.wait(workers)

    election = asyncio.create_task(redlatch.elect_async("leader", lead))
    await started.wait()
    election.cancel()
    await asyncio.wait([election])
    assert workers[0].cancelled()


if __name__ == "__main__":
    redlatch.configure(URL)
    asyncio.run(canceled_load())
    asyncio.run(end_of_a_term())
    print("finished")
