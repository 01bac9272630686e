"""Wrappers without Python frames, whose lookups seem to come from the caller's with statement."""


cdef class Validating:
    cdef object lock

    def __init__(self, lock):
        self.lock = lock

    def __enter__(self):
        leave = self.lock.__exit__
        self.lock.__enter__()
        assert callable(leave)

    def __exit__(self, kind, error, traceback):
        return self.lock.__exit__(kind, error, traceback)


def statement(lock, work):
    with lock:
        work()


def generator(lock):
    with lock:
        yield
