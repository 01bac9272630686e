"""Uses all that the Python package gained in 2df6e9af. Do not change it.

Its argument is the URL of an empty Redis server.
"""

import pickle
import sys

import redlatch

URL = sys.argv[1]


def nested_mutex():
    mutex = redlatch.mutex("output")
    assert "output" in repr(mutex)
    with mutex:
        try:
            with mutex:
                raise AssertionError("the nested block ran")
        except redlatch.LockHeld as error:
            assert error.holder.fence == mutex.held.fence
        mutex.held.check()
    assert not mutex.locked()


def configure_sent_with_lock():
    configure, lock = pickle.loads(pickle.dumps((redlatch.configure, redlatch.lock)))
    configure(URL, namespace="worker")
    with lock("task"), redlatch.Client(URL, namespace="worker") as observer:
        assert observer.who("task").holders


if __name__ == "__main__":
    redlatch.configure(URL)
    nested_mutex()
    redlatch.close()
    configure_sent_with_lock()
    print("finished")
