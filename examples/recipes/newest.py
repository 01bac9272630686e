"""Cancels a chat's reply when the user sends a newer message or presses Stop.

A reply stops as soon as another request waits for its lock, in any process. A Stop button therefore
only needs to take the lock. Of two messages that arrive together, either can win.

Each reply asks the store for waiters four times a second, and ends with Unavailable if the store is
down. If a reply ignores its cancellation, the newer request raises LockHeld after 30 s.

The store must have a queue of waiters, so Redlock and Redis without scripts do not work.
"""

import asyncio

import redlatch
import shop


def lock_name(chat_id: object) -> str:
    return "replies/" + redlatch.escape(str(chat_id))


async def on_message(chat_id: object, text: str) -> str | None:
    """Return the reply, or None if a newer request has stopped it."""
    name = lock_name(chat_id)
    async with redlatch.lock(name, wait=30):
        reply = asyncio.create_task(shop.reply_async(chat_id, text))
        try:
            while True:
                await asyncio.wait([reply], timeout=0.25)
                if reply.done() or (await redlatch.who_async(name)).waiters:
                    break
        finally:
            reply.cancel()
            await asyncio.wait([reply])  # its cleanup also runs under the lock
        return None if reply.cancelled() else reply.result()


async def on_stop(chat_id: object) -> None:
    async with redlatch.lock(lock_name(chat_id), wait=30):
        pass  # the earlier replies have ended
