"""Deployments of Redis that keep their data through the faults that they offer."""

import itertools
import select
import socket
import socketserver
import threading
import time
from contextlib import suppress

import redis

from restartable import HOST, RestartableRedis, free_port
from support import until

TAG = "{tag}"  # keys that contain it are on the topology's master

_SETTINGS = (
    "appendonly yes",
    "appendfsync no",  # only the process is killed, so the disk does not matter
    "repl-diskless-sync-delay 0",
    "repl-ping-replica-period 1",
)


class Standalone:
    def __init__(self, directory):
        self.master = RestartableRedis(directory, *_SETTINGS, "user app on >secret ~* &* +@all")
        self._port = self.master.port

    def connect(self, module):
        return module.Redis(host=HOST, port=self._port, username="app", password="secret")

    def restart(self, downtime=0):
        self.master.stop()
        time.sleep(downtime)
        self.master.restart()


class Relayed(Standalone):
    """A server that the clients and their agent reach through a relay."""

    def __init__(self, directory):
        super().__init__(directory)
        self._connected = threading.Event()
        self._connected.set()
        relay = socketserver.ThreadingTCPServer((HOST, 0), self._forward)
        relay.daemon_threads = True
        self._port = relay.server_address[1]
        threading.Thread(target=relay.serve_forever, daemon=True).start()

    def partition(self, seconds):
        """Deliver nothing for a while. As with TCP, the data arrives afterwards."""
        self._connected.clear()
        time.sleep(seconds)
        self._connected.set()

    def _forward(self, client, *_):
        with suppress(OSError), socket.create_connection((HOST, self.master.port)) as server:
            peers = {client: server, server: client}
            while True:
                source = select.select(list(peers), [], [])[0][0]
                data = source.recv(65536)
                self._connected.wait()
                if not data:
                    return
                peers[source].sendall(data)


class Sentinel:
    def __init__(self, directory):
        self.master = RestartableRedis(directory, *_SETTINGS)
        address = f"{HOST} {self.master.port}"
        self._replica = RestartableRedis(directory, *_SETTINGS, f"replicaof {address}")
        _wait_for_replica(self.master)
        self._sentinel = RestartableRedis(
            directory,
            f"sentinel monitor main {address} 1",
            "sentinel down-after-milliseconds main 2000",
            sentinel=True,
        )
        self.address = f"{HOST}:{self._sentinel.port}"
        replicas = self._sentinel.connect().sentinel_slaves
        until(lambda: any(each["master-link-status"] == "ok" for each in replicas("main")))

    def connect(self, module):
        return module.Sentinel([(HOST, self._sentinel.port)]).master_for("main")

    def stop(self):
        for server in self._sentinel, self._replica, self.master:
            server.stop()

    def fail_over(self, planned):
        _wait_for_replica(self.master)
        if not planned:
            self.master.stop()
        while self._sentinel.call("SENTINEL MASTER", "main")["port"] != self._replica.port:
            # Sentinel abandons a failover if its information about the replica is old.
            if planned and not _is_master(self._replica):
                with suppress(redis.ResponseError):  # it is in progress
                    self._sentinel.call("SENTINEL FAILOVER", "main")
            time.sleep(0.1)
        self.master = self._replica


class Cluster:
    """A master with a replica, and another master that has only one slot."""

    def __init__(self, directory):
        buses = {}
        for _ in range(3):
            bus = free_port()
            settings = *_SETTINGS, "cluster-enabled yes", f"cluster-port {bus}"
            buses[RestartableRedis(directory, *settings)] = bus
        self.master, self._other, self._replica = nodes = list(buses)
        self.master.call("CLUSTER", "ADDSLOTSRANGE", 1, 16383)
        self._other.call("CLUSTER", "ADDSLOTS", 0)
        for node, peer in itertools.permutations(nodes, 2):
            node.call("CLUSTER", "MEET", HOST, peer.port, buses[peer])
        until(lambda: all(map(_serves_cluster, nodes)))
        master_id = self.master.call("CLUSTER", "MYID")
        self._replica.call("CLUSTER", "REPLICATE", master_id)
        _wait_for_replica(self.master)
        # A node can list a replica before it knows whose replica that is.
        # Until then, the master ignores the replica's request for a failover.
        until(lambda: all(f"slave {master_id}" in node.call("CLUSTER", "NODES") for node in nodes))

    def connect(self, module):
        return module.RedisCluster(host=HOST, port=self._other.port)

    def restart(self):
        self.master.restart()
        until(lambda: _serves_cluster(self.master))

    def fail_over(self, planned):
        _wait_for_replica(self.master)
        if planned:
            self._replica.call("CLUSTER", "FAILOVER")
        else:
            self.master.stop()
            self._replica.call("CLUSTER", "FAILOVER", "TAKEOVER")
        until(lambda: _is_master(self._replica))
        self.master = self._replica

    def move_slot(self):
        source, target = self.master, self._other
        source_id, target_id = source.call("CLUSTER", "MYID"), target.call("CLUSTER", "MYID")
        slot = source.call("CLUSTER", "KEYSLOT", TAG)
        target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        while keys := source.call("CLUSTER", "GETKEYSINSLOT", slot, 300):
            source.connect().migrate(HOST, target.port, keys, destination_db=0, timeout=60_000)
            time.sleep(1)  # so that renewals meet a slot that is on both nodes
        for node in target, source:
            node.call("CLUSTER", "SETSLOT", slot, "NODE", target_id)
        self.master = target


def _serves_cluster(node):
    return "cluster_state:ok" in node.call("CLUSTER", "INFO")


def _is_master(node):
    while True:
        with suppress(redis.ConnectionError):  # a promotion closes the node's connections
            return node.call("ROLE")[0] == "master"


def _wait_for_replica(master):
    """Wait until the replica has every write so far."""
    offset = master.call("INFO")["master_repl_offset"]

    def has_caught_up():
        replica = master.call("INFO").get("slave0", {})
        return replica.get("state") == "online" and replica["offset"] >= offset

    until(has_caught_up)
