"""The scheduled job of TestJobScenarios, in Python."""

import sys

import redlatch

name, cron, waits = sys.argv[1:]
try:
    with redlatch.once(
        name, schedule=cron, tz="Europe/Berlin", ttl=600, wait=3600 if waits == "true" else 0
    ):
        print("started", flush=True)
        order = input()
        if order == "fail":
            raise OSError("disk full")
        if order == "step":
            with redlatch.lock(name):
                print("step")
except redlatch.AlreadyDone:
    print("done")
except redlatch.LockHeld as held:
    print("held")
    print(held, file=sys.stderr)
except redlatch.Paused:
    print("paused")
except redlatch.LockLost:
    print("lost")
