"""Uses all that the Python package gained in 46f45c14. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import copy
import pickle
import sys
from concurrent.futures import ThreadPoolExecutor

import redlatch

HOUR = 3600
URL = sys.argv[1]


def reused_mutex():
    mutex = redlatch.mutex("output", ttl=HOUR, max_hold=HOUR, note="a note")
    assert isinstance(mutex, redlatch.Mutex)
    assert mutex.held is None
    with mutex as acquired:
        assert acquired is True
        assert mutex.locked()
        first_fence = mutex.held.fence
        assert not mutex.acquire(blocking=False)
    assert not mutex.locked()

    assert mutex.acquire(timeout=HOUR)
    assert mutex.held.fence > first_fence
    with ThreadPoolExecutor() as pool:
        pool.submit(mutex.release).result()
    assert not mutex.locked()


def copied_mutex():
    with redlatch.Client(URL, namespace="shop") as client:
        mutex = client.mutex("output")
        with mutex:
            copied = pickle.loads(pickle.dumps(mutex))
            assert copied.held is None
            assert not copied.acquire(blocking=False)
        assert copied.acquire()
        copied.release()


def closed_copy():
    client = redlatch.Client(URL)
    closed, kept = copy.deepcopy(client), copy.deepcopy(client)
    with kept, kept.lock("kept") as held:
        closed.acquire("closed")
        closed.close()
        held.check()
        assert not kept.who("closed").holders


def pickled_configure():
    configure = pickle.loads(pickle.dumps(redlatch.configure))
    configure(URL, namespace="worker")
    with redlatch.lock("task"), redlatch.Client(URL, namespace="worker") as observer:
        assert observer.who("task").holders


if __name__ == "__main__":
    redlatch.configure(URL)
    reused_mutex()
    copied_mutex()
    closed_copy()
    redlatch.close()
    pickled_configure()
    print("finished")
