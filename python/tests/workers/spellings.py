"""Runs a task for each way to import redlatch, from this script and from this file as a module.

The arguments are the kind of pool and who calls configure: the driver, an initializer or the task.
It prints a line for each task that misses the configured store, and so enters the driver's lock.
"""

import contextlib
import functools
import importlib
import multiprocessing
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import redlatch
from redlatch import configure, lock

client = redlatch.Client()


def enters(block):
    try:
        with block:
            return True
    except redlatch.LockHeld:
        return False


def qualified_names(settings):
    if settings:
        redlatch.configure(**settings)
    return enters(redlatch.lock("table", wait=0))


def imported_names(settings):
    if settings:
        configure(**settings)
    return enters(lock("table", wait=0))


def own_client(settings):
    if settings:
        client.configure(**settings)
    return enters(client.lock("table", wait=0))


def configure_client(**settings):
    client.configure(**settings)


def call_all(functions, settings):
    for function in functions:
        function(**settings)


@contextlib.contextmanager
def spawn_pool(initializer):
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), initializer) as pool:
        yield lambda task, settings: pool.submit(task, settings).result()


@contextlib.contextmanager
def joblib_pool(initializer):
    import joblib

    parallel = joblib.Parallel(2, initializer=initializer)
    yield lambda task, settings: parallel([joblib.delayed(task)(settings)])[0]


@contextlib.contextmanager
def dask_pool(initializer):
    """Unlike the other pools, this one starts at once. As on a cluster, it inherits no settings."""
    import distributed

    options = {"host": "127.0.0.1", "dashboard_address": None}
    local = {"dashboard": False, "dashboard_address": "127.0.0.1:0"}
    with distributed.Client(n_workers=1, scheduler_kwargs=local, **options) as workers:
        if initializer:
            workers.run(initializer)
        yield lambda task, settings: workers.submit(task, settings, pure=False).result()


def main(pool, configurer):
    module = importlib.import_module("spellings")
    settings = {"url": Path("configured").absolute().as_uri(), "namespace": "shop"}
    functions = configure, configure_client, module.configure_client
    configure_all = functools.partial(call_all, functions, settings)
    initializer = configure_all if configurer == "initializer" else None
    with globals()[f"{pool}_pool"](initializer) as run:
        if configurer == "driver":
            configure_all()
        for place, names in ("script", globals()), ("module", vars(module)):
            for task in "qualified_names", "own_client", "imported_names":
                if configurer == "task":  # an earlier task's settings must not suffice
                    settings["namespace"] = f"{place}-{task}"
                with redlatch.Client(**settings) as driver, driver.lock("table"):
                    if run(names[task], settings if configurer == "task" else None):
                        print(place, task)


if __name__ == "__main__":
    main(*sys.argv[1:])
