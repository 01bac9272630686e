"""The job of TestOperatorSeesWhatTheJobDoes, in Python."""

import sys

import redlatch

name, mode = sys.argv[1:]
with redlatch.lock(name, ttl=600, wait=60, history=True, pause=mode == "obey"):
    print("started", flush=True)
    sys.stdin.read()
    raise OSError("disk full")
