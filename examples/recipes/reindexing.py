"""Keeps one Celery task in progress and one queued, to update a search index.

Each change to a catalog must reach its index, but one run can cover many changes. redlatch.once
would drop a change that arrives during a run. Here, a mark means that a queued task has yet to read
the catalog. A change needs a new task only if there is no mark. The queued task occupies a worker
while it waits for the running one.

Call reindex.delay yourself if request_reindex fails, or if the queued task is lost, purged or
revoked. Until the mark expires, changes do not queue another task.
"""

from tasks import app  # your Celery application

import redlatch
import shop

QUEUED_FOR = 600  # if a task waits longer than this, a change queues another


def request_reindex(catalog_id: int) -> None:  # call it after the change is committed
    name = f"reindex/{catalog_id}"
    with redlatch.lock(f"{name}/enqueue", wait=60):
        if redlatch.who(f"{name}/queued").state == "free":
            reindex.delay(catalog_id)
            redlatch.mark(f"{name}/queued", every=QUEUED_FOR)  # only after the broker has the task


@app.task(
    acks_late=True,
    reject_on_worker_lost=True,
    autoretry_for=(Exception,),
    max_retries=None,
    retry_backoff=True,
)
def reindex(catalog_id: int) -> None:
    name = f"reindex/{catalog_id}"
    with redlatch.lock(name):
        with redlatch.lock(f"{name}/enqueue"):  # so that the reset follows this task's mark
            redlatch.reset(f"{name}/queued", every=QUEUED_FOR)
        shop.reindex(catalog_id)  # reads the catalog after the reset
