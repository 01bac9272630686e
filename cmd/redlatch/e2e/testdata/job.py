"""The job of TestJobScenarios, in Python."""

import select
import sys

import redlatch

name, retry = sys.argv[1:]
try:
    with redlatch.once(
        name,
        slot="s",
        keep=3600,
        ttl=600,
        wait=int(retry),
        pause=True,
        keep_error=True,
        expect_at="0 2 * * 1-5",
        expect_within=7200,
        tz="Asia/Tokyo",
    ):
        print("started", flush=True)
        # Python does not interrupt a read for a signal that arrives just before it.
        while not select.select([sys.stdin], [], [], 0.1)[0]:
            pass
        order = input()
        if order == "fail":
            raise OSError("disk full")
        if order == "step":
            with redlatch.once(name + "-step", slot="s", keep=3600, ttl=600, pause=True):
                print("step")
except redlatch.Paused:
    print("paused")
except redlatch.Unavailable:
    print("unavailable")
