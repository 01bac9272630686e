"""Hosts that contend for a lock and for jobs while a test follows a procedure of the manual.

In each round, a host holds orders/42, tries the latest completed job again, and tries the pending
job. Each job can succeed on only one host, so every host must take part. The other hosts try the
job once and fail. The work is written to a ledger in the working directory.
"""

import os
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import redlatch
from support import until

HOSTS = "python-1", "command-1", "python-2", "command-2"
ORDER = "orders/42"
WORK_SECONDS = 0.02


@dataclass(frozen=True)
class Programs:
    """What the hosts run."""

    python: str  # defines ship(order_id) and report(tenant)
    lock_command: str  # runs ./ship.sh under the lock
    job_command: str  # runs ./report.sh as the job reports/$TENANT


PLAIN = Programs(
    python="""
@redlatch.lock("orders/{order_id}", wait=60)
def ship(order_id):
    send_parcel(order_id)

@redlatch.once("reports/{tenant}", per="day", tz="UTC")
def report(tenant):
    send_report(tenant)
""",
    lock_command=f"redlatch run -w 60 {ORDER} -- ./ship.sh",
    job_command="redlatch once --per day --tz UTC reports/$TENANT -- ./report.sh",
)

_SHIP_SCRIPT = f"""#!/bin/sh
echo "$HOST enter {ORDER}" >>ledger
sleep {WORK_SECONDS}
echo "$HOST leave {ORDER}" >>ledger
"""

# Like a real job, the script takes a lock of its own.
_REPORT_SCRIPT = f"""#!/bin/sh
[ $((TENANT % {len(HOSTS)})) = "$HOST_NUMBER" ] || exit 1
echo "$HOST enter reports/$TENANT" >>ledger
sh -c "$LOCK_COMMAND"
status=$?
echo "$HOST leave reports/$TENANT" >>ledger
[ $status = 0 ] || exit $status
echo "$HOST succeed reports/$TENANT" >>ledger
"""

# A job exits with 1 if it fails, and with 75 if its inner command finds it running elsewhere.
_COMMAND_HOST = f"""
try_job() {{
  TENANT=$1 sh -c "$JOB_COMMAND"
  status=$?
  case $status in
  0 | 1 | 75) ;;
  *) echo "$HOST error $status" >>ledger ;;
  esac
}}

tried=none
while [ ! -e "stop-$HOST" ] && kill -0 "$TEST_PID"; do
  sh -c "$LOCK_COMMAND" || echo "$HOST error $?" >>ledger
  pending=$(grep -c succeed ledger)
  if [ "$pending" -gt 0 ]; then
    try_job $((pending - 1))
  fi
  if [ $((pending % {len(HOSTS)})) = "$HOST_NUMBER" ] || [ "$pending" != "$tried" ]; then
    try_job "$pending"
    tried=$pending
  fi
done
"""


class OtherHostsJob(Exception):
    """The job can succeed only on another host."""


def record(event, subject):
    """Append an event of this host to the ledger, in one write."""
    with open("ledger", "a") as ledger:
        ledger.write(f"{os.environ['HOST']} {event} {subject}\n")


def work(name):
    record("enter", name)
    time.sleep(WORK_SECONDS)
    record("leave", name)


def events(kind):
    """Return the host and the subject of each event of a kind."""
    return [(host, subject) for host, event, subject in _read_ledger() if event == kind]


def _read_ledger():
    *lines, _unfinished = Path("ledger").read_text().split("\n")
    return [line.split() for line in lines]


def _can_succeed_here(tenant):
    return tenant % len(HOSTS) == int(os.environ["HOST_NUMBER"])


def _send_report(tenant):
    if not _can_succeed_here(tenant):
        raise OtherHostsJob
    work(f"reports/{tenant}")
    record("succeed", f"reports/{tenant}")


def _run_python_host(source):
    program = {
        "redlatch": redlatch,
        "record": record,
        "work": work,
        "send_parcel": lambda order_id: work(f"orders/{order_id}"),
        "send_report": _send_report,
    }
    exec(source, program)

    def try_job(tenant):
        with suppress(OtherHostsJob, redlatch.AlreadyDone, redlatch.LockHeld, redlatch.Paused):
            program["report"](tenant)

    stop_file = Path(f"stop-{os.environ['HOST']}")
    test_pid = int(os.environ["TEST_PID"])
    tried = None
    while not stop_file.exists() and os.getppid() == test_pid:
        try:
            program["ship"](42)
            pending = len(events("succeed"))
            if pending > 0:
                try_job(pending - 1)
            if _can_succeed_here(pending) or pending != tried:
                try_job(pending)
                tried = pending
        except redlatch.LockError as error:
            record("error", type(error).__name__)
            time.sleep(WORK_SECONDS)


class Fleet:
    """The hosts, which run in the working directory with the environment of the test."""

    def __init__(self):
        self._processes = {}
        self.expects_errors = False
        Path("ledger").touch()
        for name, script in ("ship.sh", _SHIP_SCRIPT), ("report.sh", _REPORT_SCRIPT):
            Path(name).write_text(script)
            Path(name).chmod(0o755)

    def start(self, programs=PLAIN, **variables):
        """Start every host, and wait until all of them work."""
        for host in HOSTS:
            self._start_host(host, programs, variables)
        self.await_work()

    def deploy(self, programs=PLAIN, **variables):
        """Restart one host at a time. Every mixture of old and new hosts does some work."""
        for host in HOSTS:
            self.restart_host(host, programs, **variables)
            self.await_work()

    def restart_host(self, host, programs=PLAIN, **variables):
        self._stop_host(host)
        self._start_host(host, programs, variables)

    def stop(self):
        """Let every host finish its round."""
        for host in HOSTS:
            self._stop_host(host)

    def await_work(self):
        """Wait until every host has completed another job."""
        goal = len(events("succeed")) + len(HOSTS) + 1  # one job may be about to succeed

        def is_reached():
            self.check()
            return len(events("succeed")) >= goal

        until(is_reached)

    def check(self):
        """Fail after a second holder, a repeated job, an unexpected error or a crash."""
        holders = {}
        for host, event, name in _read_ledger():
            if event == "enter":
                assert name not in holders, f"{host} entered {name} beside {holders[name]}"
                holders[name] = host
            elif event == "leave":
                del holders[name]
        successes = Counter(job for _, job in events("succeed"))
        assert [job for job, count in successes.items() if count > 1] == [], "repeated jobs"
        if not self.expects_errors:
            assert events("error") == []
        assert [host for host, each in self._processes.items() if each.poll() is not None] == []

    def kill(self):
        for process in self._processes.values():
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _start_host(self, host, programs, variables):
        Path(f"stop-{host}").unlink(missing_ok=True)
        environment = {
            **os.environ,
            **variables,
            "TEST_PID": str(os.getpid()),  # a host stops if the test is killed
            "HOST": host,
            "HOST_NUMBER": str(HOSTS.index(host)),
            "LOCK_COMMAND": programs.lock_command,
            "JOB_COMMAND": programs.job_command,
        }
        if host.startswith("python"):
            args = [sys.executable, __file__, programs.python]
        else:
            args = ["sh", "-c", _COMMAND_HOST]
        self._processes[host] = subprocess.Popen(
            args, env=environment, stdin=subprocess.DEVNULL, start_new_session=True
        )

    def _stop_host(self, host):
        Path(f"stop-{host}").touch()
        assert self._processes[host].wait() == 0
        del self._processes[host]


if __name__ == "__main__":
    _run_python_host(sys.argv[1])
