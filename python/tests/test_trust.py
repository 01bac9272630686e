"""Python's own deadline of trust, and the watcher that enforces it, in virtual time."""

import asyncio
import errno
import re
import weakref

import pytest

import redlatch
from redlatch._agent import _process
from redlatch._holds import _blocks, _state, _watch
from redlatch._system import _platform
from scripted import LEASE, NEVER, error, near, ok

PROBE_LIMIT = _process.PROBE_INTERVAL * (_process.MAX_PROBES + 1)


def acquire_with_losses(agent, name="x", **options):
    """Return a hold, and the list of the times at which its on_lost is called."""
    losses = []
    held = redlatch.acquire(name, on_lost=lambda _: losses.append(agent.elapsed), **options)
    return held, losses


def without_descriptors(monkeypatch, held):
    """Make each new connection fail."""

    def socket_pair():
        raise OSError(errno.EMFILE, "too many open files")

    held._hold.agent.pool.idle.clear()
    monkeypatch.setattr(_platform, "socket_pair", socket_pair)


def test_grant_counts_from_its_request(agent):
    agent.reply("acquire", ok(after=3))
    assert redlatch.acquire("x").remaining == LEASE - 3
    assert agent.ops() == ["acquire"]


def test_time_to_start_the_agent_is_not_taken_from_the_grant(agent):
    agent.hello = ok(after=3)
    assert redlatch.acquire("x").remaining == near(LEASE)


@pytest.mark.parametrize("op", ["check", "renew"])
def test_refresh_counts_from_its_request(agent, op):
    held = redlatch.acquire("x")
    agent.advance(4)
    agent.reply(op, ok(after=3))
    getattr(held, op)()
    assert held.remaining == LEASE - 3


def test_refresh_can_shorten_the_deadline(agent):
    held = redlatch.acquire("x")
    agent.reply("check", ok(valid_ms=2000))
    held.check()
    assert held.remaining == 2


def test_renewal_sends_its_ttl(agent):
    redlatch.acquire("x").renew(ttl=60)
    assert agent.sent("renew", "ttl_ms") == [60_000]


def test_check_repeats_until_a_response_is_read_in_time(agent):
    held = redlatch.acquire("x")
    agent.reply("check", ok(after=LEASE + 1), ok(after=LEASE), ok(after=1))
    held.check()
    assert held.remaining == LEASE - 1


def test_grant_that_is_read_at_its_deadline_is_checked(agent):
    agent.reply("acquire", ok(after=LEASE))
    assert redlatch.acquire("x").remaining == LEASE
    assert agent.ops() == ["acquire", "check"]


def test_remaining_is_zero_after_the_deadline_a_loss_or_a_release(agent):
    released, lost, expired = map(redlatch.acquire, "abc")
    released.release()
    agent.reply("check", error("lost"))
    with pytest.raises(redlatch.LockLost):
        lost.check()
    assert (released.remaining, lost.remaining) == (0, 0)
    agent.advance(LEASE + 1)
    assert expired.remaining == 0


@pytest.mark.parametrize(
    ("wait", "sent"),
    [(100, [100_000, 70_000, 50_000]), (40, [40_000, 10_000, 0]), (float("inf"), [-1, -1, -1])],
)
def test_stale_grant_leaves_only_the_rest_of_the_wait(agent, wait, sent):
    agent.reply("acquire", ok(after=30), ok(after=20))
    agent.reply("check", error("lost"), error("lost"))
    redlatch.acquire("x", wait=wait)
    assert agent.sent("acquire", "wait_ms") == sent


def test_stale_grant_adds_no_limit_to_the_default_wait(agent):
    agent.reply("acquire", ok(after=30))
    agent.reply("check", error("lost"))
    redlatch.acquire("x")
    assert agent.sent("acquire", "wait_ms") == [None, None]


def test_third_stale_grant_is_an_error_and_none_is_kept(agent):
    agent.reply("acquire", *[ok(after=30)] * 3)
    agent.reply("check", *[error("lost")] * 3)
    with pytest.raises(redlatch.LockLost):
        redlatch.acquire("x")
    assert agent.ops() == ["acquire", "check"] * 3
    assert not redlatch.acquire("y")._hold.agent.claims.keys() & agent.sent("acquire", "id")[:3]
    assert sum(socket.closed for socket in agent.sockets) == 3


def test_stale_grant_of_a_frozen_agent_is_requested_from_a_new_agent(agent, monkeypatch):
    check = _state.Hold.check

    async def check_frozen_agent(hold, transport):
        agent.frozen = True
        try:
            await check(hold, transport)
        finally:
            agent.frozen = False

    monkeypatch.setattr(_state.Hold, "check", check_frozen_agent)
    agent.reply("acquire", ok(after=LEASE))
    redlatch.acquire("x")
    assert len(agent.children) == 2


def test_watcher_reports_a_frozen_agent_at_the_deadline(agent):
    held, losses = acquire_with_losses(agent)
    agent.frozen = True
    agent.run_threads()
    assert losses == [near(LEASE)]
    with pytest.raises(redlatch.LockLost, match="not responding"):
        held.check()


def test_long_poll_does_not_extend_the_deadline(agent):
    _, losses = acquire_with_losses(agent)
    agent.reply("check", ok(after=4), NEVER)
    agent.run_threads()
    assert losses == [near(_watch.DELAY + LEASE)]


def test_watcher_polls_for_half_of_the_remaining_time(agent):
    acquire_with_losses(agent)
    agent.advance(2)
    agent.reply("check", ok(after=4), error("lost"))
    agent.run_threads()
    assert agent.sent("check", "wait_ms") == [4000, 3000]


def test_watcher_of_a_long_lease_waits_for_at_most_an_hour(agent):
    agent.reply("acquire", ok(valid_ms=10**10))
    _, losses = acquire_with_losses(agent)
    agent.frozen = True
    agent.run_threads()
    assert agent.sent("check", "wait_ms") == [1_800_000]
    assert losses == [near(_watch.DELAY + 3600)]


@pytest.mark.parametrize("delay", [LEASE - 0.0625, LEASE + 60])
def test_late_watcher_gives_the_agent_a_grace_period(agent, delay):
    _, losses = acquire_with_losses(agent)
    agent.advance(delay)
    agent.frozen = True
    agent.run_threads()
    assert losses == [delay + 1]
    assert 1 <= agent.sent("check", "wait_ms")[0] < 50


def test_watcher_without_descriptors_reports_a_loss_by_the_deadline(agent, monkeypatch):
    held, losses = acquire_with_losses(agent)
    without_descriptors(monkeypatch, held)
    agent.run_threads()
    [lost_at] = losses
    assert LEASE - 2 * _watch.DELAY < lost_at <= LEASE + 0.001


def test_holds_share_a_delayed_start_and_each_gets_a_watcher(agent):
    first, second = acquire_with_losses(agent, "a")[1], acquire_with_losses(agent, "b")[1]
    assert len(agent.threads) == 1
    agent.reply("check", *[error("lost")] * 3)
    agent.run_threads()
    assert first == second == [near(_watch.DELAY)]
    agent.advance(0.001)
    _, later = acquire_with_losses(agent, "c")
    agent.run_threads()
    assert later == [near(2 * _watch.DELAY + 0.001)]


def test_thread_that_cannot_start_does_not_delay_the_next_watcher(agent, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("redlatch._system._threads.start", lambda _: False)
        _, first = acquire_with_losses(agent, "a")
    _, second = acquire_with_losses(agent, "b")
    agent.reply("check", error("lost"), error("lost"))
    agent.run_threads()
    assert len(first) == len(second) == 1


def test_forked_child_does_not_rely_on_the_delayed_start_of_its_parent(agent):
    _, inherited = acquire_with_losses(agent, "a")
    agent.threads.clear()  # a fork copies no other thread
    _watch._after_fork()
    _, own = acquire_with_losses(agent, "b")
    agent.reply("check", error("lost"), error("lost"))
    agent.run_threads()
    assert own == [near(_watch.DELAY)]
    assert not inherited


def test_release_before_the_watcher_runs_is_not_a_loss(agent):
    held, losses = acquire_with_losses(agent)
    agent.threads.popleft()()  # starts the watcher's thread
    held.release()
    agent.run_threads()
    assert not losses


def test_loss_reaches_each_user_although_a_callback_fails(agent, caplog):
    redlatch.acquire("x", on_lost=lambda _: 1 / 0)
    _, losses = acquire_with_losses(agent, reentrant=True)
    agent.reply("check", error("lost"), error("lost"))
    agent.run_threads()
    assert len(losses) == 1
    assert caplog.messages == ["lost", "on_lost failed for lock 'x'"]


def test_kill_does_not_depend_on_the_agent(agent, monkeypatch):
    kills = []
    monkeypatch.setattr(_platform, "kill_self", lambda: kills.append(agent.elapsed))
    redlatch.acquire("x", on_lost="kill")
    agent.frozen = True
    agent.run_threads()
    assert agent.sent("acquire", "kill") == [True]
    assert kills == [near(LEASE)]


def test_frozen_agent_cancels_a_block_at_the_deadline(agent):
    async def main():
        async with redlatch.lock("x"):
            agent.frozen = True
            await asyncio.sleep(3600)

    with pytest.raises(redlatch.LockLost):
        agent.run(main())
    assert agent.elapsed == near(LEASE)


def test_each_hold_of_an_event_loop_gets_a_watcher(agent):
    lost = []

    async def main():
        for names in "ab", "c":
            for name in names:
                agent.reply("check", error("lost"))
                await redlatch.acquire_async(name, on_lost=lambda held: lost.append(held.name))
            await asyncio.sleep(1)

    agent.run(main())
    assert sorted(lost) == ["a", "b", "c"]


def test_blocked_event_loop_reads_a_response_before_it_reports_a_timeout(agent):
    async def main():
        async with redlatch.lock("x") as held:
            await asyncio.sleep(1)
            connection = held._hold._connection
            agent.advance(LEASE)
            [poll] = agent.sent("check", "id")
            connection._expire(poll)  # the loop can run the timer before the reader
            await asyncio.sleep(1)

    agent.run(main())


def test_release_ends_the_long_poll_of_an_event_loop(agent):
    async def main():
        async with redlatch.lock("x") as held:
            connection = held._hold._connection
            await asyncio.sleep(1)
        await asyncio.sleep(0.001)
        assert not connection._pending and not connection._probed

    agent.run(main())


def test_short_hold_of_an_event_loop_is_not_kept_for_its_watcher(agent):
    async def main():
        async with redlatch.lock("x"):
            pass
        assert not _watch._batches[id(asyncio.get_running_loop())]

    agent.run(main())


def test_loss_is_final_and_is_logged_once(agent, caplog):
    held = redlatch.acquire("x")
    agent.reply("check", error("lost"))
    agent.reply("release", error("not_held"))
    for call in held.check, held.check, held.renew, lambda: held.guard(""), held.release:
        with pytest.raises(redlatch.LockLost, match=r"^lost$") as raised:
            call()
        assert raised.value.name == "x"
    assert agent.ops() == ["acquire", "check", "release"]
    assert caplog.messages == ["lost"]


@pytest.mark.parametrize("response", [ok(after=2), error("lost", after=2), NEVER])
def test_check_that_a_release_overtakes_reports_no_loss(agent, response, caplog):
    async def main():
        held = await redlatch.acquire_async("x")
        agent.reply("check", response)
        check = asyncio.ensure_future(held.check_async())
        await asyncio.sleep(0.01)
        await held.release_async()
        if response is NEVER:
            agent.exit()
        with pytest.raises(redlatch.LockLost, match="was released"):
            await check

    agent.run(main())
    assert not caplog.messages


def test_outage_of_the_store_during_a_renewal_is_not_a_loss(agent):
    held = redlatch.acquire("x")
    agent.reply("renew", error("unavailable", after=3))
    with pytest.raises(redlatch.Unavailable):
        held.renew()
    assert held.remaining == LEASE - 3


def test_guard_that_finds_a_loss_records_it(agent):
    held = redlatch.acquire("x")
    agent.reply("guard", error("lost"))
    with pytest.raises(redlatch.LockLost):
        held.guard("")
    assert held.remaining == 0


def test_lost_run_is_released_as_a_failure(agent):
    agent.reply("check", error("lost"))
    job = redlatch.once("x", slot="1", keep=3600, on_lost="warn")
    with pytest.raises(redlatch.LockLost), job as run:
        run.result = "done"
        agent.run_threads()
    assert agent.sent("release", "failed") == [True]
    assert agent.sent("release", "value") == [None]


def test_release_after_a_loss_does_not_wait_for_a_frozen_agent(agent):
    held, _ = acquire_with_losses(agent)
    agent.frozen = True
    agent.run_threads()
    with pytest.raises(redlatch.LockLost):
        held.release()
    assert agent.elapsed == near(LEASE)
    assert held._hold.ended and agent.sockets[0].closed


def test_unconfirmed_release_before_the_deadline_only_warns(agent, caplog):
    held = redlatch.acquire("x")
    agent.frozen = True
    held.release()
    assert agent.elapsed == PROBE_LIMIT > LEASE
    assert "unconfirmed" in caplog.text and "NOT RECORDED" not in caplog.text


def test_unconfirmed_release_at_the_deadline_is_a_loss(agent):
    held = redlatch.acquire("x")
    agent.advance(LEASE)
    agent.exit()
    with pytest.raises(redlatch.LockLost):
        held.release()


def test_responding_agent_decides_whether_a_late_release_is_a_loss(agent):
    kept, lost = redlatch.acquire("a"), redlatch.acquire("b")
    agent.advance(LEASE + 1)
    agent.reply("release", error("not_released"), error("lost"))
    kept.release()
    with pytest.raises(redlatch.LockLost):
        lost.release()


@pytest.mark.parametrize(
    ("fails", "keep_failed", "warns"),
    [(False, False, True), (True, False, False), (True, True, True)],
)
def test_unconfirmed_run_warns_if_it_should_count(agent, caplog, fails, keep_failed, warns):
    agent.reply("release", error("not_released"))
    with redlatch.once("x", slot="1", keep=3600, keep_failed=keep_failed) as run:
        run.release(failed=fails)
    assert ("NOT RECORDED" in caplog.text) == warns


@pytest.mark.parametrize(
    ("exception", "interrupted"),
    [(ValueError, False), (SystemExit, False), (KeyboardInterrupt, True)],
)
def test_release_reports_why_a_block_failed(agent, exception, interrupted):
    with pytest.raises(exception), redlatch.once("x", every=3600, keep_error=True):
        raise exception("a" * 501)
    assert agent.sent("release", "failed") == [True]
    assert agent.sent("release", "interrupted") == [interrupted]
    [reason] = agent.sent("release", "reason")
    assert re.fullmatch(rf"{exception.__name__} at test_trust\.py:\d+: a{{500}}", reason)


def test_ended_holds_leave_no_entries(agent):
    finalizers = set(_blocks._finalizers)
    with redlatch.lock("x") as held:
        hold, claims = weakref.ref(held._hold), held._hold.agent.claims
    agent.reply("acquire", error("held"))
    with pytest.raises(redlatch.LockHeld):
        redlatch.acquire("x", wait=0)
    del held
    assert hold() is None
    assert not claims
    assert _blocks._finalizers <= finalizers


def test_sequential_calls_use_one_connection(agent):
    agent.reply("acquire", error("held"))
    with pytest.raises(redlatch.LockHeld):
        redlatch.acquire("x", wait=0)
    redlatch.acquire("x").release()
    redlatch.mark("x", slot="1", keep=3600)
    redlatch.acquire("x").release()
    assert len(agent.sockets) == 1


def test_release_after_close_is_a_loss(agent, caplog):
    held = redlatch.acquire("x")
    redlatch.close()
    with pytest.raises(redlatch.LockLost, match="closed"):
        held.release()
    assert not caplog.messages


def test_close_stops_only_the_work_of_a_block(agent):
    losses = []
    redlatch.acquire("explicit", on_lost=losses.append)
    with pytest.raises(redlatch.LockLost), redlatch.lock("block", on_lost=losses.append):
        redlatch.close()
        agent.run_threads()
    assert [held.name for held in losses] == ["block"]


def test_unconfirmed_release_is_a_loss_if_the_program_has_closed_the_connection(agent):
    held = redlatch.acquire("x")
    agent.sockets[0].taken = lambda: True
    agent.exit()
    with pytest.raises(redlatch.LockLost):
        held.release()


def test_unconfirmed_release_of_a_fill_does_not_mention_a_job(agent, caplog):
    agent.reply("release", error("not_released"))
    redlatch.fill("x", str, keep=60)
    assert "unconfirmed" in caplog.text and "job" not in caplog.text


def test_outage_during_a_guard_names_the_lock(agent):
    held = redlatch.acquire("x")
    agent.exit()
    with pytest.raises(redlatch.Unavailable) as raised:
        held.guard("")
    assert raised.value.name == "x"


def test_release_of_a_blocking_hold_does_not_block_an_event_loop(agent):
    async def main():
        release = asyncio.ensure_future(held.release_async())
        await asyncio.sleep(1)
        assert agent.elapsed == 1
        await release

    held = redlatch.acquire("x")
    agent.reply("release", ok(after=5))
    agent.run(main())


def test_hold_of_a_closed_event_loop_can_be_released_or_aborted(agent):
    released, aborted = (agent.run(redlatch.acquire_async(name)) for name in "ab")
    released.release()
    for _ in range(2):
        aborted._abort()
    assert agent.sent("release", "hold") == agent.sent("acquire", "id")
    assert agent.sent("release", "failed") == [None, True]


def test_abort_without_descriptors_uses_the_connection_of_the_event_loop(agent, monkeypatch):
    async def main():
        held = await redlatch.acquire_async("x")
        without_descriptors(monkeypatch, held)
        held._abort()
        await asyncio.sleep(0.01)

    agent.run(main())
    assert agent.sent("release", "failed") == [True]


def test_canceled_release_is_not_followed_by_a_failure(agent):
    async def main():
        held = await redlatch.acquire_async("x")
        agent.reply("release", NEVER)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(held.release_async(), 1)

    agent.run(main())
    assert agent.sent("release", "failed") == [None]
