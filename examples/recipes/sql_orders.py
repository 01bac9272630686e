"""Handles an Idempotency-Key in Flask, and saves the response in the work's own transaction.

Create the table of responses.sql in the application's PostgreSQL database. Delete old rows once
clients no longer retry them, for example after a day. docs/python/messages.md explains the statuses
and the lock's name.

The transaction begins inside the lock. If you use the request's ORM session instead, close it
first, as docs/python/orms.md shows. If a lost lock lets two requests overlap, the primary key rolls
one of them back.

A rollback does not undo a redlatch.once job that the work called, so catch that job's AlreadyDone.
"""

import hashlib
import os
from collections.abc import Mapping
from typing import Any

from flask import Flask, request
from flask.typing import ResponseReturnValue
from sqlalchemy import create_engine, text

import redlatch
import shop

app = Flask(__name__)
engine = create_engine(os.environ["DATABASE_URL"])
FIND = text("SELECT digest, body FROM responses WHERE name = :name")
SAVE = text("INSERT INTO responses (name, digest, body) VALUES (:name, :digest, :body)")


@app.post("/orders")
def create_order() -> ResponseReturnValue:
    user = str(shop.user_id(request))  # rejects an anonymous request
    key = request.headers.get("Idempotency-Key")
    if not key:
        return "an Idempotency-Key is required", 400
    name = f"requests/{redlatch.escape(user)}/{redlatch.escape(key)}"
    digest = hashlib.sha256(request.get_data()).hexdigest()
    saved: Mapping[Any, str] | None
    try:
        with redlatch.lock(name, wait=1), engine.begin() as transaction:
            saved = transaction.execute(FIND, {"name": name}).mappings().first()
            if saved is None:
                order = shop.insert_order(transaction, request.json)  # must not commit
                saved = {"name": name, "digest": digest, "body": app.json.dumps(order)}
                transaction.execute(SAVE, saved)
    except (redlatch.LockHeld, redlatch.LockLost, redlatch.Unavailable) as error:
        if isinstance(error, redlatch.LockHeld) and error.name == name:
            return "a request with this key is in progress", 409
        return "try again later", 503
    if saved["digest"] != digest:
        return "this key was used for a different request", 422
    return saved["body"], 201, {"Content-Type": "application/json"}
