"""The agent's process, its sockets and the event loops on Windows."""

import _socket
import _winapi
import asyncio
import gc
import os
import socket
import subprocess
import sys
import time
import weakref
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

import redlatch
from redlatch._system import _platform
from support import LONG, agent_pid, assert_released, command, freeze, is_held, thaw, until

both_stores = pytest.mark.parametrize("default_store", ["files", "redis"], indirect=True)

# The program has its own console, so that its events reach no other process.
OWN_CONSOLE = {"creationflags": subprocess.CREATE_NO_WINDOW | subprocess.CREATE_NEW_PROCESS_GROUP}
CONSOLE = """
        import ctypes
        kernel32 = ctypes.windll.kernel32
        assert kernel32.SetConsoleCtrlHandler(None, False)  # a new group ignores Ctrl-C
        def press_ctrl_c():
            input()
            assert kernel32.GenerateConsoleCtrlEvent(signal.CTRL_C_EVENT, 0)
"""


@both_stores
def test_four_processes_take_turns(start, tmp_path):
    source = f"""
        import shop
        os.chdir({str(tmp_path)!r})
        say(redlatch.who("x").state)
        input()
        for _ in range(25):
            with redlatch.lock("x", ttl=LONG) as held:
                shop.update_order(1, held.fence)
    """
    children = [start(source) for _ in range(4)]
    assert [child.read() for child in children] == ["free"] * 4
    for child in children:
        child.proceed()
    for child in children:
        child.finish()
    fences = [int(fence) for fence in (tmp_path / "order-1").read_text().split()]
    assert len(fences) == 100
    assert fences == sorted(set(fences))


@both_stores
def test_killed_process_releases_while_its_child_survives(start):
    child = start("""
        import subprocess
        redlatch.acquire("x", ttl=LONG)
        survivor = "print('started', flush=True); input(); print('survived')"
        subprocess.call([sys.executable, "-c", survivor], stdin=0, stdout=1, close_fds=False)
    """)
    assert child.read() == "started"
    assert is_held("x")
    child.kill()
    assert_released("x")
    child.proceed()
    assert child.read() == "survived"


@pytest.mark.parametrize("default_store", ["redis"], indirect=True)
@pytest.mark.parametrize("breakaway", [0x800, 0x1000], ids=["on request", "as in a venv"])
def test_terminated_job_releases(start, breakaway):
    child = start(f"""
        import ctypes
        kernel32, HANDLE = ctypes.windll.kernel32, ctypes.c_void_p
        job = HANDLE(kernel32.CreateJobObjectW(None, None))
        limits = (ctypes.c_uint32 * 36)(0, 0, 0, 0, {breakaway})  # the extended limits' LimitFlags
        assert kernel32.SetInformationJobObject(job, 9, limits, ctypes.sizeof(limits))
        assert kernel32.AssignProcessToJobObject(job, HANDLE(-1))
        redlatch.acquire("x", ttl=LONG)
        kernel32.TerminateJobObject(job, 7)
        input()
    """)
    assert child.wait() == 7
    assert_released("x")


def test_step_of_a_command_can_lock():
    step = "import redlatch; redlatch.acquire('step'); print(redlatch.who('job').state)"
    assert command("run", "job", "--", sys.executable, "-c", step) == "held\n"
    assert not is_held("step")


@pytest.mark.parametrize("default_store", ["redis"], indirect=True)
@pytest.mark.parametrize(
    "ending",
    ["", "raise KeyError", "threading.Thread(target=time.sleep, args=[LONG], daemon=True).start()"],
)
def test_exit_waits_for_the_release(start, ending):
    source = f"""
        redlatch._system._windows._Exit.timeout_ms = LONG * 1000
        say(agent_pid(redlatch.acquire("x", ttl=LONG)))
        input()
        {ending}
    """
    child = start(source, stderr=subprocess.DEVNULL)
    agent = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, int(child.read()))
    child.proceed()
    child.wait()
    assert _winapi.WaitForSingleObject(agent, 0) == _winapi.WAIT_OBJECT_0
    _winapi.CloseHandle(agent)
    assert not is_held("x")


def test_second_import_keeps_the_locks(start):
    child = start("""
        import gc
        held = redlatch.acquire("x", ttl=LONG)
        for module in [name for name in sys.modules if name.startswith("redlatch")]:
            del sys.modules[module]
        import redlatch
        gc.collect()
        say(redlatch.who("x").state, held._hold.agent.process.running())
    """)
    assert child.finish() == ["held True"]


def test_program_without_standard_handles_can_lock(tmp_path):
    pythonw = Path(sys.executable).with_name("pythonw.exe")
    source = "import redlatch; open('fence', 'w').write(str(redlatch.acquire('x').fence))"
    subprocess.run([pythonw, "-c", source], cwd=tmp_path, check=True)
    assert int((tmp_path / "fence").read_text()) > 0


def test_agent_has_no_console(start):
    source = """
        import ctypes
        kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
        held = redlatch.acquire("x")
        kernel32.FreeConsole()
        say(kernel32.AttachConsole(agent_pid(held)), ctypes.get_last_error())
    """
    assert start(source, **OWN_CONSOLE).finish() == ["0 6"]  # ERROR_INVALID_HANDLE


def test_ctrl_c_interrupts_a_wait_and_keeps_the_locks(start):
    source = f"""{CONSOLE}
        redlatch._agent._process.PROBE_INTERVAL = LONG
        with redlatch.lock("own", ttl=LONG) as held:
            threading.Thread(target=press_ctrl_c).start()
            try:
                redlatch.acquire("x", ttl=LONG)
            except KeyboardInterrupt:
                say("cleaning up")
                input()
                held.renew()
    """
    with redlatch.lock("x", ttl=LONG):
        child = start(source, **OWN_CONSOLE)
        until(lambda: redlatch.who("x").waiters or child.poll() is not None)
        child.proceed()
        assert child.read() == "cleaning up"
        until(lambda: not redlatch.who("x").waiters)
    assert is_held("own")
    child.proceed()
    child.finish()
    assert not is_held("own")


def test_agent_in_a_console_ignores_ctrl_c(start):
    source = f"""{CONSOLE}
        import subprocess
        pipes = dict(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        agent = subprocess.Popen([os.environ["REDLATCH_BIN"], "agent"], **pipes)
        agent.stdin.write(b'{{"id":1,"op":"hello","protocol":1}}\\n')
        agent.stdout.readline()
        try:
            press_ctrl_c()
            until(lambda: False)
        except KeyboardInterrupt:
            agent.stdin.write(b'{{"id":2,"op":"acquire","name":"x"}}\\n')
            say(b"fence" in agent.stdout.readline())
        agent.stdin.close()
        say(agent.wait())
    """
    child = start(source, **OWN_CONSOLE)
    child.proceed()
    assert child.finish() == ["True", "0"]


def test_agent_inherits_no_handles():
    reader, writer = os.pipe()
    os.set_inheritable(writer, True)
    with redlatch.lock("x"), open(reader, "rb") as pipe:
        os.close(writer)
        assert pipe.read() == b""


def test_socket_pair_rejects_another_connection(monkeypatch):
    def connect_second(ours, address):
        others.append(stack.enter_context(socket.create_connection(address)))
        _socket.socket.connect(ours, address)

    with ExitStack() as stack:
        others = []
        monkeypatch.setattr(_platform.Socket, "connect", connect_second)
        ours, theirs = _platform.socket_pair()
        assert theirs.getpeername() == ours.getsockname()
        with suppress(ConnectionError):
            assert others[0].recv(1) == b""


def test_invalid_shared_socket_is_ignored():
    with redlatch.lock("x") as held:
        for text in b"", b"?", b"AAAA", b"A" * 840, b"A" * 5000:
            held._hold.agent.process._control.sendall(b"@" + text + b"\n")
        asyncio.run(held.renew_async())  # shares another socket


@both_stores
def test_release_reports_a_connection_that_was_cut(start):
    """Other software can end a TCP connection, and the agent then releases its lock."""
    child = start("""
        import socket
        redlatch._holds._watch.DELAY = LONG
        try:
            with redlatch.lock("x", ttl=LONG) as held:
                held._hold._connection._socket.shutdown(socket.SHUT_WR)
                assert_released("x")
        except redlatch.LockLost:
            say("lost")
    """)
    assert child.finish() == ["lost"]


def test_closing_with_unread_responses_delivers_the_requests():
    ours, theirs = _platform.socket_pair()
    theirs.send(b"response")
    assert ours.wait(LONG)
    ours.send(b"release")
    ours.disconnect()
    assert [theirs.recv(100), theirs.recv(100)] == [b"release", b""]


def test_loop_sends_more_than_fits_in_the_socket():
    async def main():
        held = await redlatch.acquire_async("x", ttl=LONG)
        connection, calls = held._hold._connection, []
        freeze(agent_pid(held))
        while not connection._unsent:
            request = redlatch._protocol.request("ping", unknown="x" * 60_000)
            calls.append(asyncio.create_task(connection.call(request, timeout=LONG)))
            await asyncio.sleep(0)
        thaw(agent_pid(held))
        responses = await asyncio.gather(*calls)
        assert {response["error"]["code"] for response in responses} == {"invalid"}

    asyncio.run(main())


def test_proactor_reads_with_winsock(monkeypatch):
    def recv(proactor, connection, size):
        is_socket.add(isinstance(connection, socket.socket))  # otherwise, it calls ReadFile
        return original(proactor, connection, size)

    is_socket, original = set(), asyncio.IocpProactor.recv
    monkeypatch.setattr(asyncio.IocpProactor, "recv", recv)
    with closing(asyncio.ProactorEventLoop()) as loop:
        loop.run_until_complete(redlatch.who_async("x"))
    assert is_socket == {True}


def test_closed_loop_closes_its_socket():
    async def main():
        held = await redlatch.acquire_async("x")
        sockets.append(weakref.ref(held._hold._connection._socket))
        await held.release_async()

    sockets = []
    asyncio.run(main())
    gc.collect()
    assert sockets[0]() is None


def test_no_resource_warnings(start):
    source = """
        import asyncio
        async def job():
            async with redlatch.lock("x"):
                pass
        for loop in asyncio.ProactorEventLoop(), asyncio.SelectorEventLoop():
            loop.set_debug(False)
            loop.run_until_complete(job())
            loop.close()
        with redlatch.Client() as client:
            client.who("x")
        redlatch.acquire("x")
    """
    assert start(source, "-Xdev", "-Werror", stderr=subprocess.STDOUT).finish() == []


def test_clock_is_the_performance_counter():
    assert time.get_clock_info("perf_counter").implementation == "QueryPerformanceCounter()"
    assert time.perf_counter() <= redlatch._system._platform.now() <= time.perf_counter()


@pytest.mark.parametrize("default_store", ["redis"], indirect=True)
def test_guard_runs_on_redis(name):
    with redlatch.lock("x") as held:
        assert held.guard("return redis.call('INCRBY', KEYS[1], ARGV[1])", [name], [2]) == 2
