"""A Redis server that can be restarted. By default, it then loses its data."""

import socket
import subprocess

import redis

from support import until

HOST = "127.0.0.1"
_returned_ports = set()


def free_port():
    """Return a port that no earlier call has returned. A Cluster node needs two."""
    while True:
        with socket.create_server((HOST, 0)) as probe:
            port = probe.getsockname()[1]
        if port not in _returned_ports:
            _returned_ports.add(port)
            return port


class RestartableRedis:
    def __init__(self, directory, *configuration, sentinel=False):
        self.port = free_port()
        self.url = f"redis://{HOST}:{self.port}"
        self._directory = directory / f"redis-{self.port}"
        self._directory.mkdir()
        path = self._directory / "redis.conf"
        path.write_text("\n".join([f"bind {HOST}", f"port {self.port}", *configuration, ""]))
        self._args = ["redis-server", path, *(["--sentinel"] if sentinel else ["--save", ""])]
        self._start()

    def connect(self):
        """Return a new client of the default user."""
        options = {"protocol": 2, "retry": None, "socket_timeout": None}
        return redis.Redis(HOST, self.port, decode_responses=True, **options)

    def call(self, *args):
        """Send one command on a new connection."""
        with self.connect() as client:
            return client.execute_command(*args)

    def restart(self):
        self.stop()
        self._start()

    def stop(self):
        self._process.kill()
        self._process.wait()

    def _start(self):
        self._spawn()
        until(self._ready)

    def _spawn(self):
        self._process = subprocess.Popen(self._args, cwd=self._directory, stdout=subprocess.DEVNULL)

    def _ready(self):
        if self._process.poll() is not None:  # another socket has the port for now
            self._spawn()
        try:
            with redis.Redis(HOST, self.port, retry=None, socket_timeout=5) as client:
                info = client.info()
        except redis.RedisError:
            return False
        return info["process_id"] == self._process.pid and not info.get("loading")
