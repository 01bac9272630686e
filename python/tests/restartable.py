"""A Redis server that loses its data when it restarts."""

import socket
import subprocess

import redis

from support import until


class RestartableRedis:
    def __init__(self, directory):
        self._directory = directory
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self._port = probe.getsockname()[1]
        self.url = f"redis://127.0.0.1:{self._port}"
        self._start()

    def restart(self):
        self.stop()
        self._start()

    def stop(self):
        self._process.kill()
        self._process.wait()

    def _start(self):
        args = ["redis-server", "--bind", "127.0.0.1", "--port", str(self._port), "--save", ""]
        self._process = subprocess.Popen(args, cwd=self._directory, stdout=subprocess.DEVNULL)
        until(self._ready)

    def _ready(self):
        if self._process.poll() is not None:  # another socket has the port for now
            self._process = subprocess.Popen(
                self._process.args, cwd=self._directory, stdout=subprocess.DEVNULL
            )
        try:
            with redis.Redis("127.0.0.1", self._port, retry=None, socket_timeout=5) as client:
                return client.info("server")["process_id"] == self._process.pid
        except redis.RedisError:
            return False
