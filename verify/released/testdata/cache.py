"""Usage: cache.py FILE STEP. Runs one step on an application's cache that is kept in FILE."""

import pickle
import sys
from pathlib import Path

import redlatch

VALUES = {"text": "a", "bytes": b"\xff", "json": {"a": [1]}}
file, step = Path(sys.argv[1]), sys.argv[2]


class Cache(dict):
    def set(self, key, value, seconds):
        self[key] = value


cache = Cache(pickle.loads(file.read_bytes()) if file.exists() else {})
for name, value in VALUES.items():
    if step == "miss":
        loads = []
        found = redlatch.fill(name, lambda v=value, n=loads: n.append(1) or v, keep=60, cache=cache)
        assert found == value and loads == [1]
    elif step == "hit":
        assert redlatch.fill(name, lambda: "loaded again", keep=60, cache=cache) == value
    else:
        redlatch.forget(name, cache=cache)
file.write_bytes(pickle.dumps(dict(cache)))
print("finished")
