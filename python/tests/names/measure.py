"""Passes each case of a module to each decorator, and prints the outcomes as JSON.

    python measure.py cases

It uses only the public API, so it measures any release that is on PYTHONPATH. One process passes a
case's two values, and its copy if it has one. A second process, with another hash seed, passes the
first value again. outcomes.txt explains the results.
"""

import hashlib
import importlib
import itertools
import json
import os
import pickle
import subprocess
import sys
import tempfile
import traceback
import warnings
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import redlatch

USES = "lock", "escape", "once", "cached"
DIGEST_LENGTH = 6


class Cache(dict[str, bytes]):
    def set(self, key: str, value: bytes, seconds: int) -> None:
        self[key] = value


@dataclass
class Trial:
    """The state of one case in one use, which the first process passes to the second."""

    outcome: str = "right"
    has_warned: bool = False
    result: str = ""  # of the first call: the lock's name, or the ID of the load
    name: str = ""  # of the first value
    cache: dict[str, bytes] = field(default_factory=dict)


class Worker:
    def __init__(self, is_first: bool) -> None:
        self.is_first = is_first
        self.events: list[Any] = []
        # The values are kept, so that no address is reused. The processes begin at different ones.
        self.values: list[object] = [bytearray(600) for _ in range(0 if is_first else 1000)]
        self.loads = itertools.count()
        redlatch.configure(on_event=self.events.append)

    def run(self, trial: Trial, use: str, make: Any, copy: Any) -> None:
        cache = Cache(trial.cache)
        function = self.decorated(use, cache)
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            try:
                result = self.call(function, make(1))
                if self.is_first:
                    trial.result = result
                    trial.name = min((key for key in cache if "version" in key), default=result)
                    if self.call(function, make(2)) == result:
                        trial.outcome = "shared"
                    if copy:
                        result = self.call(function, copy(1))
                if trial.outcome == "right" and result != trial.result:
                    trial.outcome = "split"
            except Exception as error:
                trial.outcome = "rejected" if is_rejection(error) else "crash"
        trial.has_warned |= any("use an attribute" in str(each.message) for each in caught)
        trial.cache = dict(cache)

    def call(self, function: Callable[[object], str], value: object) -> str:
        self.values.append(value)
        try:
            return function(value)
        except redlatch.AlreadyDone as done:
            return done.name.removesuffix("@slot")

    def decorated(self, use: str, cache: Cache) -> Callable[[object], str]:
        if use == "cached":
            cached = redlatch.cached("x/{v}", keep=3600, cache=cache)
            return cached(lambda v: f"{self.is_first} {next(self.loads)}")
        decorate = {
            "lock": redlatch.lock("x/{v}"),
            "escape": redlatch.lock("x/{v:escape}"),
            "once": redlatch.once("x/{v}", slot="slot"),
        }[use]
        return decorate(lambda v: self.events[-1].name)


def is_rejection(error: Exception) -> bool:
    """Report whether the package raised the error on purpose."""
    origin = traceback.extract_tb(error.__traceback__)[-1]
    is_from_package = Path(redlatch.__file__).parent in Path(origin.filename).parents
    is_deliberate = is_from_package and (origin.line or "").startswith("raise")
    return is_deliberate and isinstance(error, (TypeError, ValueError))


def work(module: str, path: Path) -> None:
    is_first = not path.exists()
    trials = {} if is_first else pickle.loads(path.read_bytes())
    worker = Worker(is_first)
    for name, (make, copy) in importlib.import_module(module).CASES.items():
        for use in USES:
            trial = trials.setdefault((name, use), Trial())
            if trial.outcome == "right":
                worker.run(trial, use, make, copy)
    path.write_bytes(pickle.dumps(trials))


def describe(trial: Trial, use: str) -> dict[str, str]:
    """Return the outcome, and a digest of the name if it identifies the value."""
    returned_other_value = use == "cached" and trial.outcome == "shared"
    is_excused = trial.outcome in ("right", "split", "shared") and not returned_other_value
    digest = hashlib.sha256(trial.name.encode(errors="surrogatepass")).hexdigest()
    return {
        "outcome": "warned" if trial.has_warned and is_excused else trial.outcome,
        "name": digest[:DIGEST_LENGTH] if trial.outcome == "right" else "",
    }


def measure(module: str) -> dict[str, dict[str, dict[str, str]]]:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "trials")
        for seed in "1", "2":
            variables = {"PYTHONHASHSEED": seed, "REDLATCH_URL": f"file:{directory}/locks{seed}"}
            command = [sys.executable, sys.argv[0], module, str(path)]
            subprocess.run(command, env=os.environ | variables, check=True)
        trials = pickle.loads(path.read_bytes())
    results: dict[str, dict[str, dict[str, str]]] = {}
    for (name, use), trial in trials.items():
        results.setdefault(name, {})[use] = describe(trial, use)
    return results


if __name__ == "__main__":
    if len(sys.argv) == 2:
        print(json.dumps(measure(sys.argv[1])))
    else:
        work(sys.argv[1], Path(sys.argv[2]))
