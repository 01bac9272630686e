"""Replies to the messages of a chat one at a time, in order.

Tasks that ask for a redlatch lock at almost the same time can get it in either order, even in one
process. An asyncio.Lock serves tasks in the order in which they ask, so each task takes one first.
Start the tasks in the order of their messages.

No lock can restore the order of messages that went to different processes. Send each chat to one
worker, for example by making its ID the partition key of your queue.
"""

import asyncio
import weakref

import redlatch
import shop

# An entry lasts only while a task uses it.
turns: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()


async def on_message(chat_id: object, text: str) -> None:
    name = "replies/" + redlatch.escape(str(chat_id))
    turn = turns.setdefault(name, asyncio.Lock())
    # An await before this line could change the order. wait=60 does not limit the wait for turn.
    async with turn, redlatch.lock(name, wait=60):
        await shop.reply_async(chat_id, text)
