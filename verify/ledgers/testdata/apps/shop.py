"""What the applications share. The manual's recipe for Celery imports this module."""

import os
import urllib.parse
import urllib.request

DATABASE_URL = f"postgresql://postgres@{os.environ['DATABASE_ADDRESS']}/postgres"


def call_provider(kind, key):
    form = urllib.parse.urlencode({"kind": kind, "key": key}).encode()
    urllib.request.urlopen(os.environ["PROVIDER_URL"], form).close()


def send_invoices():
    import celery
    import psycopg

    key = celery.current_task.request.id
    call_provider("task", key)
    with psycopg.connect(DATABASE_URL) as connection:
        connection.execute("INSERT INTO entries (kind, key) VALUES ('task', %s)", [key])
