"""The module shop of docs/python/streams.md. Files control each tenant's streams."""

import asyncio
import time
from pathlib import Path

HEARTBEAT = "\n"
_INTERVAL = 0.01


def allow(tenant, step):
    """Let the tenant's streams take a step: start, finish or fail."""
    Path(f"{tenant}.{step}").touch()


def events(tenant):
    """Return "entered" for each stream that began, and "finished" for each that completed."""
    log = Path(f"{tenant}.events")
    return log.read_text().split() if log.exists() else []


def answer(tenant):
    for chunk in _chunks(tenant):
        if chunk:
            yield chunk
        time.sleep(_INTERVAL)


async def answer_async(tenant):
    for chunk in _chunks(tenant):
        if chunk:
            yield chunk
        await asyncio.sleep(_INTERVAL)


def _chunks(tenant):
    """Yield the text of a stream, or None while it has nothing to send."""
    _record(tenant, "entered")
    while not _may(tenant, "start"):
        yield None
    yield "first\n"
    while not _may(tenant, "finish"):
        yield HEARTBEAT
    yield "last\n"
    _record(tenant, "finished")


def _may(tenant, step):
    if Path(f"{tenant}.fail").exists():
        raise RuntimeError("the model is down")
    return Path(f"{tenant}.{step}").exists()


def _record(tenant, event):
    with open(f"{tenant}.events", "a") as log:
        log.write(f"{event}\n")
