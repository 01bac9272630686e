"""Runs the scenario in its argument with Dask, joblib or cachetools.

A second argument is the example of the manual that the scenario runs.
The functions of a main module are pickled by value, as those of a script or a notebook are.
"""

import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import cachetools
import dask.array
import distributed
import joblib
import numpy
import psutil

import redlatch


def cluster():
    """Return a client of two worker processes on the loopback interface."""
    options = {"host": "127.0.0.1", "dashboard_address": None}
    local = {"dashboard": False, "dashboard_address": "127.0.0.1:0"}
    return distributed.Client(n_workers=2, threads_per_worker=2, scheduler_kwargs=local, **options)


def agents():
    """Return the process IDs of this process's agents."""
    children = psutil.Process().children()
    return tuple(each.pid for each in children if each.name().startswith("redlatch"))


def check_tasks():
    client = redlatch.Client(on_event=lambda event: None, password=lambda: "unused")

    @client.lock("partitions/{number}")
    def process(number):
        return os.getpid(), agents()

    with cluster() as workers:
        futures = workers.map(process, range(1000))
        seen = set(workers.gather(futures))
        del futures
        seen |= {workers.submit(process, number).result() for number in range(1000, 1020)}
        assert sorted(len(pids) for _, pids in seen) == [1, 1], seen


def check_delayed(example):
    def is_locked(day):
        return bool(redlatch.who(f"partitions/{day}").holders)

    names = {"__name__": __name__, "dask": dask, "redlatch": redlatch, "is_locked": is_locked}
    example = example.replace("@app.task", "@dask.delayed").replace("...", "return is_locked(day)")
    exec(example, names)
    with cluster():
        assert names["compact"]("monday").compute()


def check_configure(example):
    def enters():
        return redlatch.mutex("table").acquire(blocking=False)

    def enters_with_imported_name():
        return mutex("table").acquire(blocking=False)

    mutex = redlatch.mutex
    url = f"file:{tempfile.mkdtemp(dir=os.getcwd())}"
    with cluster() as workers, redlatch.Client(url, namespace="shop").lock("table"):
        exec(example, {"redlatch": redlatch, "client": workers, "url": url})
        assert not enters()
        assert list(workers.run(enters).values()) == [False, False]
        workers.run(redlatch.close)
        assert list(workers.run(agents).values()) == [(), ()]
        assert not workers.submit(enters_with_imported_name).result()


class Target:
    """A file that fails if two writes overlap."""

    def __init__(self, size):
        self.path = os.path.abspath("output.npy")
        numpy.save(self.path, numpy.zeros(size))

    def __setitem__(self, where, block):
        os.mkdir(f"{self.path}.writing")
        data = numpy.load(self.path)
        data[where] = block
        time.sleep(0.01)  # gives an unlocked write the time to overlap
        numpy.save(self.path, data)
        os.rmdir(f"{self.path}.writing")


def check_store(example):
    def store():
        data, target = dask.array.arange(100, chunks=1), Target(100)
        exec(example, {"dask": dask, "redlatch": redlatch, "data": data, "target": target})
        assert numpy.load(target.path).tolist() == list(range(100))

    with cluster() as workers:
        store()
        assert max(map(len, workers.run(agents).values())) == 1
    with dask.config.set(scheduler="threads"):
        store()


def check_joblib():
    @redlatch.lock("partitions/{number}")
    def process(number):
        return os.getpid(), agents()

    results = joblib.Parallel(2, batch_size=1)(map(joblib.delayed(process), range(100)))
    assert [len(pids) for _, pids in set(results)] in ([1], [1, 1]), set(results)


def check_cachetools():
    mutex = redlatch.mutex("cache")

    class Cache(dict):
        def __getitem__(self, key):
            mutex.held.check()
            fences.append(mutex.held.fence)
            return super().__getitem__(key)

    @cachetools.cached(Cache(), lock=mutex)
    def square(number):
        return number**2

    fences, numbers = [], list(range(10)) * 10
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(square, numbers)) == [number**2 for number in numbers]
    assert len(fences) >= len(numbers)
    assert fences == sorted(set(fences))
    assert not mutex.locked()


if __name__ == "__main__":
    globals()[f"check_{sys.argv[1]}"](*sys.argv[2:])
