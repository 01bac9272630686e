"""Every kind of converted lock survives each fault that redis-py's own lock survives.

A new fault is a row of FAULTS, and a new option is a row of _OPTIONS in twins.py.
"""

import asyncio
import atexit
import multiprocessing
import os
import signal
import subprocess
import time
from collections import Counter
from pathlib import Path

import pytest

from adopted import in_event_loop
from support import LONG, until
from topologies import Cluster, Relayed, Sentinel, Standalone
from twins import LOST, every_kind, twins_on

# The times of the proofs, in seconds.
TTL = 15
SHORT_TIMEOUT = TTL - 1  # ttl does not cap it
BRIEF = TTL / 3 + 1  # a fault of this length meets a renewal of each lock, but ends no lease
LASTING = TTL + 1
TOLERANCE = 3


def send(twins, *commands):
    for command in commands:
        twins.topology.master.call(*command.split())


def close_connections(twins):
    send(twins, "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub")


def fill_memory(twins, policy):
    send(twins, f"CONFIG SET maxmemory-policy {policy}", "CONFIG SET maxmemory 1")
    time.sleep(BRIEF)
    send(twins, "CONFIG SET maxmemory 0")


def signal_agents(twins, number):
    for agent in twins.agents():
        os.kill(agent.pid, number)


def reject_login(twins):
    send(twins, "ACL SETUSER app off")  # open connections stay logged in
    signal_agents(twins, signal.SIGKILL)
    until(lambda: not twins.converts_new_lock())
    send(twins, "ACL SETUSER app on")


def freeze_with(agents):
    """Stop this process and the given agents for longer than the ttl."""
    pids = [os.getpid(), *(agent.pid for agent in agents)]
    script = f'kill -STOP "$@"; sleep {LASTING}; kill -CONT "$@"'
    subprocess.run(["sh", "-c", script, "sh", *map(str, pids)], check=True)


def fork_and_exit(_):
    child = multiprocessing.get_context("fork").Process(target=atexit._run_exitfuncs)
    child.start()
    child.join()
    assert child.exitcode == 0


FAULTS = {
    "none": (Standalone, lambda _: None),
    "restart": (Standalone, lambda twins: twins.topology.restart()),
    "long-outage": (Standalone, lambda twins: twins.topology.restart(downtime=LASTING)),
    "partition": (Relayed, lambda twins: twins.topology.partition(BRIEF)),
    "long-partition": (Relayed, lambda twins: twins.topology.partition(LASTING)),
    "client-kill": (Standalone, close_connections),
    "script-flush": (Standalone, lambda twins: send(twins, "SCRIPT FLUSH")),
    "client-pause": (Standalone, lambda twins: send(twins, f"CLIENT PAUSE {BRIEF * 1000:.0f}")),
    "out-of-memory": (Standalone, lambda twins: fill_memory(twins, "noeviction")),
    "eviction": (Standalone, lambda twins: fill_memory(twins, "volatile-lru")),
    "rejected-login": (Standalone, reject_login),
    "agent-killed": (Standalone, lambda twins: signal_agents(twins, signal.SIGKILL)),
    "agent-sigterm": (Standalone, lambda twins: signal_agents(twins, signal.SIGTERM)),
    "holder-frozen": (Standalone, lambda _: freeze_with([])),
    "container-frozen": (Standalone, lambda twins: freeze_with(twins.agents())),
    "fork": (Standalone, fork_and_exit),
    "sentinel-planned": (Sentinel, lambda twins: twins.topology.fail_over(planned=True)),
    "sentinel-crash": (Sentinel, lambda twins: twins.topology.fail_over(planned=False)),
    "cluster-planned": (Cluster, lambda twins: twins.topology.fail_over(planned=True)),
    "cluster-crash": (Cluster, lambda twins: twins.topology.fail_over(planned=False)),
    "cluster-restart": (Cluster, lambda twins: twins.topology.restart()),
    "slot-move": (Cluster, lambda twins: twins.topology.move_slot()),
}

# The differences that "Containers" in docs/python/redis-py.md documents. These faults end a lock
# whose lease comes from adopt's ttl.
ENDS_CAPPED_LOCKS = {
    "long-outage",
    "long-partition",
    "holder-frozen",
    "container-frozen",
    "agent-killed",
    "rejected-login",  # it kills the agent to force a login
    "eviction",  # ttl gives every renewed lock an expiry
}


def assert_none(differences):
    examples = {difference: kind for kind, difference in differences.items()}
    assert not differences, f"{Counter(differences.values())}, for example {examples}"


@in_event_loop
async def test_locks_survive_a_restart(tmp_path, request):
    """No lease here is short enough to be renewed or to expire."""
    topology = Standalone(tmp_path)
    server = topology.master
    request.addfinalizer(server.stop)
    kinds = every_kind(timeouts=(None, 10 * LONG), ttl=LONG)
    kinds = [kind for kind in kinds if kind.history != "queued"]  # their waits add up to seconds

    def agent_has_checked_every_lock():
        reads = server.call("INFO", "commandstats").get("cmdstat_get", {"calls": 0})
        return reads["calls"] >= len(kinds)

    async with twins_on(topology) as twins:
        await twins.acquire(kinds)
        topology.restart()
        until(agent_has_checked_every_lock)
        twins.compare_expiries(tolerance=600)
        await twins.compare_releases()
        assert_none(twins.differences)
        assert twins.converts_new_lock()


@pytest.mark.proof
@pytest.mark.parametrize("fault", FAULTS)
def test_only_documented_differences(start, tmp_path, fault):
    """The holder is a child, because faults stop and fork it. Its servers are killed with it."""
    start(f"import {__name__}; {__name__}.compare_under({fault!r}, {str(tmp_path)!r})").finish()


@in_event_loop
async def compare_under(fault, directory):
    topology_class, inject = FAULTS[fault]
    async with twins_on(topology_class(Path(directory))) as twins:
        await twins.acquire(every_kind(timeouts=(None, LONG, SHORT_TIMEOUT), ttl=TTL))
        inject(twins)
        for _ in range(TTL + TOLERANCE):  # until a lease that is no longer renewed has ended
            await asyncio.sleep(1)
            twins.compare_expiries(TOLERANCE)
        await twins.compare_releases()

        differences = twins.differences
        if fault in ENDS_CAPPED_LOCKS:
            ended = [kind for kind in differences if kind.is_capped and differences[kind] == LOST]
            assert ended, "the documented difference did not occur"
            for kind in ended:
                del differences[kind]
        assert_none(differences)
        assert twins.converts_new_lock(), "new locks still fall back"
