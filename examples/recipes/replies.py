"""Debounces a chat with Celery: several messages in a row get one reply, to the last.

Each message becomes the chat's newest and queues a delayed task. Only the newest message's task
acts. The lock keeps a slow reply from finishing after a later one. A chat that never pauses gets no
reply. To act during a long burst too, see reindexing.py.

If the task fails, loses its lock or crashes, Celery runs it again, so a reply can be sent twice. If
Celery's main process is killed, a Redis broker first waits for its visibility_timeout, an hour by
default. The retries end only when a newer message arrives, or after a day. Catch permanent errors,
such as AlreadyDone, in shop.reply.

If the Redis server at MESSAGES_URL loses its keys, pending replies are dropped without an error.
Use a server that persists its data and evicts nothing. The Redis user of docs/stores/redis.md can
reach only locks, so MESSAGES_URL needs your application's own user.
"""

import os
import uuid

import redis
from tasks import app  # your Celery application

import redlatch
import shop

QUIET_PERIOD = 2  # seconds
newest = redis.Redis.from_url(os.environ["MESSAGES_URL"], decode_responses=True)


def on_message(chat_id: object, text: str) -> None:
    """Queue a reply. Repeat a call that fails, because it may have canceled the pending reply."""
    name = "replies/" + redlatch.escape(str(chat_id))  # Celery can change the type of chat_id
    message_id = uuid.uuid4().hex
    newest.set(f"newest/{name}", message_id, ex=24 * 3600)
    reply.apply_async((name, message_id, chat_id, text), countdown=QUIET_PERIOD)


@app.task(
    acks_late=True,
    reject_on_worker_lost=True,
    autoretry_for=(Exception,),
    max_retries=None,
    retry_backoff=True,
    retry_backoff_max=10,
)
def reply(name: str, message_id: str, chat_id: object, text: str) -> None:
    if newest.get(f"newest/{name}") != message_id:
        return
    # LockHeld causes a retry. Waiting here would let one chat occupy every worker.
    with redlatch.lock(name, wait=0):
        if newest.get(f"newest/{name}") == message_id:
            shop.reply(chat_id, text)
