"""Allows one websocket connection for each room, with Django Channels.

Route it with path("rooms/<int:room_id>", Room.as_asgi()).

One block holds the lock for the whole connection. Do not acquire it in connect and release it in
disconnect. Channels skips disconnect after an exception, and the lock would then be renewed until
the process ends.

A lost lock closes the connection. If a client vanishes without closing it, the lock lasts until the
web server notices, so keep the server's websocket pings enabled.
"""

from typing import Any

from channels.generic.websocket import AsyncJsonWebsocketConsumer

import redlatch


class Room(AsyncJsonWebsocketConsumer):
    async def __call__(self, scope: dict[str, Any], receive: Any, send: Any) -> None:
        name = "rooms/" + redlatch.escape(str(scope["url_route"]["kwargs"]["room_id"]))
        try:
            async with redlatch.lock(name, wait=0):
                await super().__call__(scope, receive, send)
        except (redlatch.LockHeld, redlatch.LockLost, redlatch.Unavailable) as error:
            if error.name not in (name, None):
                raise  # it comes from a lock that a handler uses
            await send({"type": "websocket.close"})

    async def receive_json(self, content: object) -> None:
        await self.send_json(content)  # your protocol
