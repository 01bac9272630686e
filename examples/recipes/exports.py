"""Takes a lock in a web request, and hands it to a Celery task.

If an attempt fails with ConnectionError, it passes the lock on to the retry, so no other request
can come between them.

If a worker is killed, its lock is freed or expires. Celery delivers the task again with the old
token, and resume raises LockLost. The next retry has no token, and takes the lock itself.
"""

import celery
from tasks import app  # your Celery application

import redlatch
import shop


def request_export(export_id: int) -> None:
    with redlatch.lock(f"exports/{export_id}", wait=0) as held:
        export.delay(export_id, held.detach(ttl=600))


@app.task(bind=True, acks_late=True, reject_on_worker_lost=True, max_retries=5)
def export(self: celery.Task, export_id: int, token: str | None) -> None:
    name = f"exports/{export_id}"
    try:
        with redlatch.resume(name, token) if token else redlatch.lock(name, wait=0) as held:
            try:
                shop.export(export_id, fence=held.fence)
            except ConnectionError:
                if self.request.retries < self.max_retries:
                    token = held.detach(ttl=600)
                raise
    except redlatch.LockLost as error:
        raise self.retry((export_id, None), {}, exc=error, countdown=0) from error
    except (ConnectionError, redlatch.LockHeld, redlatch.Unavailable) as error:
        raise self.retry((export_id, token), {}, exc=error) from error
