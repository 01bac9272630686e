"""A scheduled job that charges each customer whom it has not charged yet."""

import sys

import psycopg

import redlatch
from shop import DATABASE_URL, call_provider

night, schedule, customers = sys.argv[1:]


@redlatch.once(f"billing/{night}", schedule=schedule, tz="UTC")
def bill():
    call_provider("run", night)
    with psycopg.connect(DATABASE_URL, autocommit=True) as connection:
        for customer in range(int(customers)):
            key = f"{night}-{customer}"
            if connection.execute("SELECT 1 FROM entries WHERE key = %s", [key]).fetchone():
                continue
            call_provider("charge", key)
            connection.execute("INSERT INTO entries (kind, key) VALUES ('charge', %s)", [key])
        connection.execute("INSERT INTO entries (kind, key) VALUES ('run', %s)", [night])


print("waiting for the scheduled time", flush=True)
sys.stdin.read()
try:
    bill()
except redlatch.AlreadyDone:
    print("another host has done it")
