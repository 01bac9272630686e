"""Hosts that start a job together on Redlock can split the vote. One of them must still run it."""

import queue
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import pytest

import redlatch
from restartable import HOST, RestartableRedis

pytestmark = [pytest.mark.proof, pytest.mark.unix]

HOSTS = 3
TRIALS = 5
PERSISTENCE_MARK = "lock:{\x04names}r"  # lets a new server vote at once


class DistantRoute:
    """A relay that lengthens the round trip to a port."""

    def __init__(self, port, round_trip):
        self._target = (HOST, port)
        self._delay = round_trip / 2
        self._listener = socket.create_server((HOST, 0))
        self.port = self._listener.getsockname()[1]
        _start_thread(self._accept)

    def close(self):
        with self._listener, suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with suppress(OSError):
            while True:
                _start_thread(self._serve, self._listener.accept()[0])

    def _serve(self, client):
        with client, suppress(OSError), socket.create_connection(self._target) as server:
            requests = _start_thread(self._forward, client, server)
            self._forward(server, client)
            requests.join()

    def _forward(self, source, destination):
        destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        in_flight = queue.SimpleQueue()
        delivery = _start_thread(_deliver, in_flight, destination)
        with suppress(OSError):
            while data := source.recv(65536):
                in_flight.put((time.monotonic() + self._delay, data))
        in_flight.put(None)
        delivery.join()


def _deliver(in_flight, destination):
    with suppress(OSError):
        for due, data in iter(in_flight.get, None):
            time.sleep(max(due - time.monotonic(), 0))
            destination.sendall(data)
        destination.shutdown(socket.SHUT_WR)


def _start_thread(function, *args):
    thread = threading.Thread(target=function, args=args, daemon=True)
    thread.start()
    return thread


@pytest.fixture
def urls(servers, last_server, milliseconds, tmp_path):
    """The URL of each host, which is beside one server and distant from the others."""
    with ExitStack() as stack:
        ports = []
        for _ in range(servers - 1 if last_server == "hung" else servers):
            server = RestartableRedis(tmp_path, "appendonly yes", "appendfsync always")
            stack.callback(server.stop)
            server.call("SET", PERSISTENCE_MARK, "an earlier run")
            ports.append(server.port)
        if last_server == "down":
            server.stop()
        if last_server == "hung":  # like a stopped process, it accepts connections and never reads
            silent = stack.enter_context(socket.create_server((HOST, 0), backlog=1024))
            ports.append(silent.getsockname()[1])
        routes = [
            stack.enter_context(closing(DistantRoute(port, milliseconds / 1000))) for port in ports
        ]

        def url(host):
            seen = [ports[i] if i == host else routes[i].port for i in range(servers)]
            return "redlock://" + ",".join(f"{HOST}:{port}" for port in seen)

        yield [url(host) for host in range(HOSTS)]


def in_every_layout(test):
    test = pytest.mark.parametrize("servers", [3, 5])(test)
    test = pytest.mark.parametrize("last_server", ["up", "down", "hung"])(test)
    return pytest.mark.parametrize("milliseconds", [0, 20, 70])(test)


def assert_each_job_runs_once(try_job, hosts):
    """Call try_job(host, job) on all hosts together. It returns whether that host ran the job."""
    together = threading.Barrier(len(hosts))

    def start(host, job):
        together.wait()
        return try_job(host, job)

    with ThreadPoolExecutor(len(hosts)) as pool:
        for trial in range(TRIALS):
            ran = list(pool.map(start, hosts, [f"nightly/{trial}"] * len(hosts)))
            assert ran.count(True) == 1, f"trial {trial}"


@in_every_layout
def test_one_python_host_runs_the_job(urls):
    def try_job(client, job):
        with suppress(redlatch.LockHeld, redlatch.AlreadyDone), client.once(job, every=3600):
            return True
        return False

    with ExitStack() as stack:
        clients = [stack.enter_context(closing(redlatch.Client(url))) for url in urls]
        assert_each_job_runs_once(try_job, clients)


@in_every_layout
def test_one_command_runs_the_job(urls, binary):
    def try_job(url, job):
        args = [binary, "--store", url, "once", "--every", "1h", job, "--", "echo", "ran"]
        done = subprocess.run(args, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout == "ran\n"

    assert_each_job_runs_once(try_job, urls)
