"""A FastAPI application whose locks expire."""

import asyncio
import contextlib
from typing import Annotated

import losing
from fastapi import Depends, FastAPI
from fastapi.responses import PlainTextResponse

import redlatch

app = FastAPI(default_response_class=PlainTextResponse)
app.get("/job")(losing.job)


def slot():
    with contextlib.suppress(redlatch.LockLost), losing.lock() as held:
        yield held


@app.get("/dependency")
def dependency(held: Annotated[redlatch.Held, Depends(slot)]):
    losing.outlast(held)  # in the pool's thread that entered the block
    return "unharmed"


@app.get("/coroutine")
async def coroutine():
    with contextlib.suppress(redlatch.LockLost), losing.lock():
        while True:
            await asyncio.sleep(0.01)
    return "lost"
