"""Runs the jobs that users add and delete through any web worker, with APScheduler 3 and FastAPI.

The workers share a job store, so a job outlives the worker that added it. Running schedulers cannot
share a job store, so each scheduler starts paused, and only the leader resumes its own. A paused
scheduler can still add and delete jobs.

No job starts while the lock store is down. When another worker takes over, it can repeat a job that
was just due, and a job of the old leader may still be running. Use once in a job that must not
repeat.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator

from apscheduler.jobstores.base import JobLookupError
from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
from apscheduler.schedulers.asyncio import AsyncIOScheduler
from fastapi import FastAPI

import redlatch
import shop

scheduler = AsyncIOScheduler(
    timezone="UTC",
    jobstores={"default": SQLAlchemyJobStore(os.environ["DATABASE_URL"])},
    job_defaults={"misfire_grace_time": None},  # by default, a job that is 1 s late is skipped
)


async def lead(held: redlatch.Held) -> None:
    scheduler.resume()
    try:
        while True:
            await asyncio.sleep(1)
            scheduler.wakeup()  # finds the jobs that other workers have added
    finally:
        scheduler.pause()


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    async with redlatch.lock("reminders/table"):  # the first start creates the job store's table
        scheduler.start(paused=True)
    campaign = asyncio.create_task(redlatch.elect_async("reminders/scheduler", lead))
    yield
    campaign.cancel()
    await asyncio.wait([campaign])
    scheduler.shutdown()


app = FastAPI(lifespan=lifespan)


@app.put("/reminders/{user_id}")
def add_reminder(user_id: int, seconds: float) -> None:
    scheduler.add_job(
        shop.remind, "interval", [user_id], seconds=seconds, id=str(user_id), replace_existing=True
    )


@app.delete("/reminders/{user_id}")
def delete_reminder(user_id: int) -> None:
    with contextlib.suppress(JobLookupError):
        scheduler.remove_job(str(user_id))
