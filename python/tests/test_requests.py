"""The requests that one caller sends for each operation. An added round trip fails a test here."""

import selectors
import socket
import threading
import uuid
from contextlib import ExitStack, closing, suppress
from urllib.parse import urlsplit

import pytest
import redis

import redlatch

DAY = 86400
TRIES = 20

# The most requests on Redis and on PostgreSQL. They include those to the application's cache.
LIMITS = {
    "lock": (2, 2),
    "mutex": (2, 2),
    "lock_all": (4, 4),
    "failed try": (2, 2),
    "once": (2, 2),
    "duplicate once": (2, 2),
    "failed once": (5, 5),
    "scheduled once": (15, 15),
    "mark": (1, 1),
    "duplicate mark": (2, 2),
    "reset": (24, 25),
    "miss in the store": (2, 2),
    "hit in the store": (2, 2),
    "forget in the store": (11, 12),
    "miss in a cache": (6, 6),
    "hit in a cache": (1, 1),
    "forget in a cache": (1, 1),
}


class CountingProxy:
    """Counts the requests to a server. A pipeline that is sent before any response counts once."""

    def __init__(self, url):
        self.requests = 0
        server = urlsplit(url)
        self._address = server.hostname, server.port
        self._listener = socket.create_server((server.hostname, 0))
        self.url = url.replace(f":{server.port}", f":{self._listener.getsockname()[1]}")
        self._closed = False
        self._idle = set()  # the clients that have sent nothing since their last response
        self._clients = set()
        self._sockets = selectors.DefaultSelector()
        self._sockets.register(self._listener, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def close(self):
        self._closed = True
        self._thread.join()
        for key in self._sockets.get_map().values():
            key.fileobj.close()
        self._sockets.close()

    def _serve(self):
        while not self._closed:
            for key, _ in self._sockets.select(timeout=0.05):
                if key.fileobj is self._listener:
                    self._accept()
                else:
                    self._forward(key.fileobj, key.data)

    def _accept(self):
        client, server = self._listener.accept()[0], socket.create_connection(self._address)
        self._clients.add(client)
        self._idle.add(client)
        for source, target in (client, server), (server, client):
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._sockets.register(source, selectors.EVENT_READ, target)

    def _forward(self, source, target):
        with suppress(OSError):
            if data := source.recv(1 << 20):
                if source in self._idle:
                    self._idle.remove(source)
                    self.requests += 1
                if target in self._clients:
                    self._idle.add(target)
                target.sendall(data)
                return
        self._sockets.unregister(source)
        source.close()
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def enter(block):
    with block:
        pass


def operations(client, other, cache, cleanup):
    """Return the preparation and the call of each operation. Both take a new name."""

    def nothing(name):
        pass

    def hold(name):
        cleanup.callback(other.acquire(name).release)

    def try_held(name):
        with pytest.raises(redlatch.LockHeld):
            enter(client.lock(name, wait=0))

    def run(name):
        enter(client.once(name, every=DAY))

    def run_again(name):
        with pytest.raises(redlatch.AlreadyDone):
            run(name)

    def fail(name):
        with pytest.raises(KeyError), client.once(name, every=DAY):
            raise KeyError

    def run_on_schedule(name):
        enter(client.once(name, schedule="* * * * *", tz="UTC"))

    def mark(name):
        client.mark(name, every=DAY)

    def fill_store(name):
        client.fill(name, lambda: "value", keep=DAY)

    def fill_cache(name):
        client.fill(name, lambda: "value", keep=DAY, cache=cache)

    return {
        "lock": (nothing, lambda name: enter(client.lock(name))),
        "mutex": (nothing, lambda name: enter(client.mutex(name))),
        "lock_all": (nothing, lambda name: enter(client.lock_all([f"{name}/a", f"{name}/b"]))),
        "failed try": (hold, try_held),
        "once": (nothing, run),
        "duplicate once": (run, run_again),
        "failed once": (nothing, fail),
        "scheduled once": (nothing, run_on_schedule),
        "mark": (nothing, mark),
        "duplicate mark": (mark, mark),
        "reset": (mark, lambda name: client.reset(name, every=DAY)),
        "miss in the store": (nothing, fill_store),
        "hit in the store": (fill_store, fill_store),
        "forget in the store": (fill_store, client.forget),
        "miss in a cache": (nothing, fill_cache),
        "hit in a cache": (fill_cache, fill_cache),
        "forget in a cache": (fill_cache, lambda name: client.forget(name, cache=cache)),
    }


@pytest.mark.parametrize("column", [0, 1], ids=["redis", "postgres"])
def test_no_operation_exceeds_its_requests(column, redis_url, postgres_url, name):
    url = (redis_url, postgres_url)[column]
    with ExitStack() as cleanup:
        to_store = cleanup.enter_context(closing(CountingProxy(url)))
        to_cache = cleanup.enter_context(closing(CountingProxy(redis_url)))
        client = cleanup.enter_context(closing(redlatch.Client(to_store.url, namespace=name)))
        other = cleanup.enter_context(closing(redlatch.Client(url, namespace=name)))
        cache = cleanup.enter_context(redis.Redis.from_url(to_cache.url, socket_timeout=None))

        def count(prepare, call):
            for _ in range(5):  # a store takes other paths if few of its names are free
                enter(client.lock(uuid.uuid4().hex))
            new_name = uuid.uuid4().hex
            prepare(new_name)
            before = to_store.requests + to_cache.requests
            call(new_name)
            return to_store.requests + to_cache.requests - before

        # Connecting and background work only add requests, so one try within the limit suffices.
        excessive = {}
        for operation, steps in operations(client, other, cache, cleanup).items():
            counts = []
            for _ in range(TRIES):
                counts.append(count(*steps))
                if counts[-1] <= LIMITS[operation][column]:
                    break
            else:
                excessive[operation] = counts
            assert min(counts) > 0, f"{operation} bypassed the proxies"
        assert not excessive
