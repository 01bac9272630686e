"""What happens to synchronous work when its lock is lost."""

import queue
from pathlib import Path

import pytest

import redlatch
from children import Start
from support import KILLED, LONG, lose, until


def test_callback_receives_the_held() -> None:
    lost: queue.SimpleQueue[redlatch.Held] = queue.SimpleQueue()
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", on_lost=lost.put) as held:
        lose(held)
        assert lost.get() is held


def test_failing_callback_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(redlatch.LockLost), redlatch.lock("x", on_lost=lambda _: 1 / 0) as held:
        lose(held)
        until(lambda: "ZeroDivisionError" in caplog.text)


@pytest.mark.parametrize("work", ["while True: time.time()", "time.sleep(LONG)", "os.read(0, 1)"])
@pytest.mark.unix
def test_interrupt_unwinds_the_block(start: Start, work: str) -> None:
    child = start(f"""
        import _thread
        try:
            with redlatch.lock("x", ttl=LONG) as held:
                try:
                    _thread.start_new_thread(lose, (held,))
                    {work}
                except Exception:
                    say("rolled back")
                    raise
                finally:
                    say("cleaned up")
        except redlatch.LockLost:
            say("lost")
    """)
    assert child.finish() == ["rolled back", "cleaned up", "lost"]


@pytest.mark.unix
def test_interrupt_ends_a_postgresql_query(start, postgres_url):
    """psycopg runs signal handlers only after 100 ms without a signal."""
    child = start(f"""
        import _thread, psycopg
        def lose_during_query(held):
            running = "select from pg_stat_activity where pid = %s and wait_event = 'PgSleep'"
            with psycopg.connect({postgres_url!r}, autocommit=True) as observer:
                until(lambda: observer.execute(running, [pid]).fetchall())
                lose(held)
        connection = psycopg.connect({postgres_url!r})
        pid = connection.info.backend_pid
        try:
            with redlatch.lock("x", ttl=LONG) as held:
                _thread.start_new_thread(lose_during_query, (held,))
                connection.execute("select pg_sleep(%s)", [LONG])
        except redlatch.LockLost:
            connection.rollback()
            say(*connection.execute("select 'usable'").fetchone())
    """)
    assert child.finish() == ["usable"]


@pytest.mark.parametrize("victim", ["inner", "outer"])
@pytest.mark.unix
def test_nested_interrupt_ends_the_block_that_lost_its_lock(start: Start, victim: str) -> None:
    child = start(f"""
        import _thread
        try:
            with redlatch.lock("outer", ttl=LONG) as outer:
                try:
                    with redlatch.lock("inner", ttl=LONG) as inner:
                        _thread.start_new_thread(lose, ({victim},))
                        time.sleep(LONG)
                except redlatch.LockLost as error:
                    say("inner", error.name)
        except redlatch.LockLost as error:
            say("outer", error.name)
        assert_released("inner")
        assert_released("outer")
    """)
    assert child.finish() == [f"{victim} {victim}"]


@pytest.mark.unix
def test_interrupt_keeps_the_programs_signal_handler(start: Start) -> None:
    child = start("""
        signal.signal(signal.SIGURG, lambda *_: say("handled"))
        with redlatch.lock("x"):
            signal.raise_signal(signal.SIGURG)
    """)
    assert child.finish() == ["handled"]


def test_kill_stops_a_call_that_holds_the_gil(start: Start) -> None:
    child = start("""
        with redlatch.lock("x", max_hold=0.2, on_lost="kill"):
            hold_gil()
    """)
    assert child.wait() == KILLED


def test_kill_works_without_the_agent(start: Start) -> None:
    child = start('kill_agent(redlatch.acquire("x", ttl=LONG, on_lost="kill")); input()')
    assert child.wait() == KILLED


def test_lock_without_auto_renew_expires() -> None:
    lost: queue.SimpleQueue[redlatch.Held] = queue.SimpleQueue()
    with (
        pytest.raises(redlatch.LockLost),
        redlatch.lock("x", ttl=1, auto_renew=False, on_lost=lost.put),
    ):
        lost.get()


@pytest.mark.unix
def test_removed_lock_directory_loses_its_locks(tmp_path: Path) -> None:
    directory = tmp_path / "locks"
    with redlatch.Client(f"file:{directory}") as client:
        held = client.acquire("x", ttl=LONG)
        directory.rename(tmp_path / "removed")
        client.acquire("y", wait=0).release()
        with pytest.raises(redlatch.LockLost):
            held.release()


def test_lost_lock_cannot_be_reentered() -> None:
    lose(redlatch.acquire("x", ttl=LONG))
    with pytest.raises(redlatch.LockLost):
        redlatch.acquire("x", reentrant=True)


@pytest.mark.unix
def test_gevent_watcher_reports_loss_but_not_in_a_forked_child(start: Start) -> None:
    child = start("""
        from gevent import monkey
        monkey.patch_all()
        lost = []
        held = redlatch.acquire("x", ttl=LONG, on_lost=lost.append)
        until(lambda: not redlatch._holds._watch._unwatched)
        held.check()  # yields to the new watcher
        if not (pid := os.fork()):
            redlatch.acquire("y").release()
            os._exit(len(lost))
        say(os.waitpid(pid, 0)[1])
        lose(held)
        until(lambda: lost)
    """)
    assert child.finish() == ["0"]
