"""Handles an Idempotency-Key in Flask, for work that no SQL transaction can cover.

The first response is saved in Redis, and returned for each repeated request.
docs/python/messages.md explains the statuses and the lock's name. The Redis user of
docs/stores/redis.md can reach only locks, so RESPONSES_URL needs your application's own user.

A retry repeats the work in the following cases. If another service does the work, send that service
an idempotency key too.

- The process crashes or loses its lock before it saves the response.

- The response cannot be serialized or saved.

- Redis loses the response through a restart, a failover or eviction.
"""

import hashlib
import json
import os

import redis
from flask import Flask, jsonify, request
from flask.typing import ResponseReturnValue

import redlatch
import shop

app = Flask(__name__)
responses = redis.Redis.from_url(os.environ["RESPONSES_URL"])


@app.post("/orders")
def create_order() -> ResponseReturnValue:
    user = str(shop.user_id(request))  # rejects an anonymous request
    key = request.headers.get("Idempotency-Key")
    if not key:
        return "an Idempotency-Key is required", 400
    name = f"requests/{redlatch.escape(user)}/{redlatch.escape(key)}"
    digest = hashlib.sha256(request.get_data()).hexdigest()
    try:
        with redlatch.lock(name, wait=1):
            record = responses.get(f"responses/{name}")
            if record is None:
                order = shop.create_order(request.json)
                record = app.json.dumps({"digest": digest, "order": order})
                responses.set(f"responses/{name}", record, ex=24 * 3600)
    except (redlatch.LockHeld, redlatch.LockLost, redlatch.Unavailable) as error:
        if isinstance(error, redlatch.LockHeld) and error.name == name:
            return "a request with this key is in progress", 409
        return "try again later", 503
    saved = json.loads(record)
    if saved["digest"] != digest:
        return "this key was used for a different request", 422
    return jsonify(saved["order"]), 201
