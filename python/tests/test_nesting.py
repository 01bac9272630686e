"""Reentrancy and the detection of deadlocks, as the requests to a scripted agent show them."""

import asyncio
import contextvars
from contextlib import ExitStack, nullcontext, suppress

import pytest

import redlatch
from redlatch._agent._process import PROBE_INTERVAL
from redlatch._holds import _nesting
from scripted import NEVER, error, ok


def only_tried(agent):
    """Report whether the last request for a lock was reduced to one attempt."""
    [*_, last] = (each for each in agent.requests if each["op"] in ("acquire", "once"))
    return last.get("wait_ms") == 0


def test_reentry_checks_the_outer_hold(agent):
    redlatch.acquire("x")
    agent.reply("check", error("lost"))
    with pytest.raises(redlatch.LockLost):
        redlatch.acquire("x", reentrant=True)
    assert agent.ops() == ["acquire", "check"]


def test_only_the_last_user_releases_a_hold(agent):
    outer, inner = redlatch.acquire("x"), redlatch.acquire("x", reentrant=True)
    outer.release()
    outer.release()
    assert agent.ops() == ["acquire", "check", "check"]
    inner.release()
    assert agent.ops()[3:] == ["release"]


def test_inner_release_reports_a_loss_and_leaves_the_release_to_the_outer(agent):
    outer, inner = redlatch.acquire("x"), redlatch.acquire("x", reentrant=True)
    agent.reply("check", error("lost"))
    with pytest.raises(redlatch.LockLost):
        inner.release()
    assert not outer._hold.ended


def test_released_hold_is_not_reentered(agent):
    released = redlatch.acquire("x")
    released.release()
    assert redlatch.acquire("x", reentrant=True)._hold is not released._hold


def test_newest_hold_is_reentered(agent):
    holds = [redlatch.acquire("x", slots=3) for _ in range(2)]
    assert redlatch.acquire("x", slots=3, reentrant=True)._hold is holds[1]._hold


def test_other_names_clients_contexts_and_tasks_do_not_reenter(agent):
    async def in_task():
        await redlatch.acquire_async("x", reentrant=True, wait=0)

    redlatch.acquire("x")
    redlatch.acquire("y", reentrant=True)
    redlatch.Client(namespace="other").acquire("x", reentrant=True)
    contextvars.Context().run(redlatch.acquire, "x", reentrant=True)
    agent.run(in_task())
    assert agent.ops() == ["acquire"] * 5


def test_hold_of_a_closed_client_is_not_reentered(agent):
    redlatch.acquire("x")
    redlatch.close()
    redlatch.acquire("x", reentrant=True)
    assert agent.ops() == ["acquire"] * 2


def test_hold_of_a_copied_context_stays_in_that_context(agent):
    redlatch.acquire("other")
    contextvars.copy_context().run(redlatch.acquire, "x")
    redlatch.acquire("x", reentrant=True)
    assert agent.ops() == ["acquire"] * 3


def test_context_forgets_its_ended_holds(agent):
    def count_entries():
        ended = [redlatch.acquire(name) for name in "abc"]
        for held in ended:
            held.release()
        redlatch.acquire("x")
        return len(_nesting._scope.get())

    assert contextvars.Context().run(count_entries) == 1


@pytest.mark.parametrize(
    ("outer", "inner", "conflict"),
    [
        ({"shared": True}, {"shared": False}, "shared"),
        ({"shared": True}, {}, "shared"),
        ({"shared": True}, {"shared": True}, None),
        ({}, {"shared": True}, None),
        ({"slots": 3}, {}, "slots"),
        ({}, {"slots": 3}, "slots"),
        ({"slots": 3, "weight": 2}, {"slots": 3, "weight": 3}, "weight"),
        ({"slots": 3, "weight": 2}, {"slots": 3, "weight": 2}, None),
        ({}, {"max_hold": 60}, "max_hold"),
        ({"max_hold": 60}, {"max_hold": 59}, "max_hold"),
        ({"max_hold": 60}, {"max_hold": 60}, None),
        ({"max_hold": 60}, {}, None),
        ({}, {"margin": 1}, "margin"),
        ({"margin": 2}, {"margin": 3}, "margin"),
        ({"margin": 2}, {"margin": 2}, None),
        ({}, {"on_lost": "kill"}, "on_lost"),
        ({"on_lost": "kill"}, {"on_lost": "kill"}, None),
    ],
)
def test_reentry_needs_the_guarantees_of_the_outer_hold(agent, outer, inner, conflict):
    held = redlatch.acquire("x", **outer)
    if conflict:
        with pytest.raises(ValueError, match=f"outer hold's {conflict} option"):
            redlatch.acquire("x", reentrant=True, **inner)
    else:
        assert redlatch.acquire("x", reentrant=True, **inner)._hold is held._hold


def test_shared_hold_cannot_be_detached(agent):
    outer, inner = redlatch.acquire("x"), redlatch.acquire("x", reentrant=True)
    with pytest.raises(ValueError, match="reentrant"):
        inner.detach()
    inner.release()
    assert outer.detach(ttl=60) == "token"
    assert agent.sent("token", "ttl_ms") == [60_000]
    assert agent.sent("release", "detach") == [True]


@pytest.mark.parametrize(
    ("inner", "reenters"),
    [
        (lambda: redlatch.lock("x"), True),
        (lambda: redlatch.lock_all(["x", "y"]), False),
        (lambda: redlatch.resume("x", "token"), False),
        (lambda: redlatch.once("x", every=60), False),
    ],
)
def test_only_a_plain_lock_reenters_a_scheduled_run(agent, inner, reenters):
    with redlatch.once("x", schedule="0 * * * *") as run, inner() as held:
        assert (held._hold is run._hold) == reenters


def test_job_names_the_innermost_running_job_of_its_agent(agent):
    other = redlatch.Client(namespace="other")
    redlatch.acquire("outer", pause=True)
    inner = redlatch.acquire("inner", pause=True)
    redlatch.acquire("plain")
    other.acquire("elsewhere", pause=True)
    ended = redlatch.acquire("ended", pause=True)
    ended.release()
    redlatch.acquire("last", pause=True)
    outer_id, inner_id = agent.sent("acquire", "id")[0], inner._hold.id
    assert agent.sent("acquire", "parent") == [None, outer_id, None, None, inner_id, inner_id]


@pytest.mark.parametrize(
    ("outer", "inner", "deadlocks"),
    [
        ({}, {}, True),
        ({}, {"wait": 5}, False),
        ({}, {"max_attempts": 2}, False),
        ({"auto_renew": False}, {}, False),
        ({"max_hold": 5}, {}, False),
        ({"slots": 2}, {"slots": 2}, False),
        ({"slots": 2, "weight": 2}, {"slots": 2}, True),
        ({"slots": 2}, {"slots": 2, "weight": 2}, True),
    ],
)
def test_wait_for_an_own_explicit_hold(agent, outer, inner, deadlocks):
    redlatch.acquire("x", **outer)
    redlatch.acquire("x", **inner)
    assert only_tried(agent) == deadlocks


def test_wait_for_an_own_block_is_only_tried_even_with_limits(agent):
    agent.reply("acquire", ok(), error("held"))
    with redlatch.lock("x", max_hold=5), pytest.raises(redlatch.LockHeld, match="could deadlock"):
        redlatch.acquire("x", wait=60)
    assert only_tried(agent)


def test_single_attempt_keeps_the_error_of_the_store(agent):
    agent.reply("acquire", ok(), error("held"))
    with redlatch.lock("x"), pytest.raises(redlatch.LockHeld, match=r"^held$"):
        redlatch.acquire("x", wait=0)


def test_weights_of_own_holds_add_up(agent):
    for _ in range(4):
        redlatch.acquire("x", slots=3)
    assert agent.sent("acquire", "wait_ms") == [None, None, None, 0]


def test_reentrant_block_makes_a_hold_a_block_only_while_it_runs(agent):
    redlatch.acquire("x")
    with redlatch.lock("x", reentrant=True):
        redlatch.acquire("x", wait=5).release()
        assert only_tried(agent)
    redlatch.acquire("x", wait=5)
    assert not only_tried(agent)


def test_outer_block_stays_a_block_after_a_reentry(agent):
    with redlatch.lock("x"):
        with redlatch.lock("x", reentrant=True):
            pass
        redlatch.acquire("x", wait=5)
        assert only_tried(agent)


def test_lost_hold_does_not_prevent_a_wait(agent):
    held = redlatch.acquire("x")
    agent.reply("check", error("lost"))
    with suppress(redlatch.LockLost):
        held.check()
    redlatch.acquire("x")
    assert not only_tried(agent)


def test_hold_of_an_exited_agent_does_not_prevent_a_wait(agent):
    redlatch.acquire("x")
    agent.exit()
    redlatch.acquire("x")
    assert not only_tried(agent)


@pytest.mark.parametrize(("names", "deadlocks"), [("bc", True), ("cd", False)])
def test_sets_of_locks_deadlock_if_they_overlap(agent, names, deadlocks):
    redlatch.acquire_all(["a", "b"])
    redlatch.acquire_all(list(names))
    assert only_tried(agent) == deadlocks


@pytest.mark.parametrize(
    ("outer", "inner", "deadlocks"),
    [
        ({"slot": "1", "keep": 3600}, {"slot": "1", "keep": 3600}, True),
        ({"slot": "1", "keep": 3600}, {"slot": "2", "keep": 3600}, False),
        ({"per": "day"}, {"per": "hour"}, False),
    ],
)
def test_windows_of_a_job_are_separate_locks(agent, outer, inner, deadlocks):
    with redlatch.once("x", **outer), redlatch.once("x", wait=5, **inner):
        assert only_tried(agent) == deadlocks


@pytest.mark.parametrize(("name", "deadlocks"), [("x", True), ("y", False)])
def test_blocking_wait_behind_a_waiting_task(agent, name, deadlocks):
    async def main():
        agent.reply("acquire", ok(after=5))
        waiter = asyncio.ensure_future(redlatch.acquire_async("x"))
        await asyncio.sleep(1)
        redlatch.acquire(name)
        await waiter

    agent.run(main())
    assert only_tried(agent) == deadlocks


def test_blocking_wait_in_a_loop_ignores_the_holds_of_other_loops(agent):
    async def block():
        redlatch.acquire("x")

    agent.run(redlatch.acquire_async("x"))
    agent.run(block())
    assert not only_tried(agent)


@pytest.mark.parametrize(
    ("fence", "options", "deadlocks"),
    [("7", {}, True), ("8", {}, False), ("7", {"slots": 2}, False)],
)
def test_wait_for_an_enclosing_command(agent, monkeypatch, fence, options, deadlocks):
    monkeypatch.setenv("REDLATCH_SCHEDULED", "7 x")
    agent.reply("who", ok(status={"holders": [{"fence": fence}]}))
    redlatch.acquire("other")
    redlatch.acquire("x", **options)
    assert only_tried(agent) == deadlocks
    assert agent.sent("who", "name") == ["x"]


def test_awaited_task_is_refused_at_the_first_probe_and_withdraws(agent):
    async def main():
        async with redlatch.lock("x"):
            agent.reply("acquire", NEVER)
            with pytest.raises(redlatch.LockHeld, match="a task that awaits this call"):
                await asyncio.ensure_future(redlatch.acquire_async("x"))

    agent.run(main())
    assert agent.elapsed <= PROBE_INTERVAL + 0.01
    assert agent.sent("cancel", "hold") == agent.sent("acquire", "id")[1:]


def test_task_that_is_awaited_only_later_is_refused_then(agent):
    async def main():
        async with redlatch.lock("x"):
            agent.reply("acquire", NEVER)
            waiter = asyncio.ensure_future(redlatch.acquire_async("x"))
            await asyncio.sleep(5)
            with pytest.raises(redlatch.LockHeld):
                await waiter

    agent.run(main())
    assert 5 < agent.elapsed <= 5 + 2 * PROBE_INTERVAL


@pytest.mark.parametrize(("block_lasts", "warnings"), [(9, 0), (30, 1)])
def test_background_task_warns_once_if_the_block_lasts(agent, caplog, block_lasts, warnings):
    async def main():
        async with redlatch.lock("x"):
            agent.reply("acquire", ok(after=31))
            waiter = asyncio.ensure_future(redlatch.acquire_async("x"))
            await asyncio.sleep(block_lasts)
        await waiter

    agent.run(main())
    assert len(caplog.messages) == warnings


def test_awaited_task_waits_for_a_slot_that_the_block_does_not_hold(agent, caplog):
    async def main():
        async with redlatch.lock("x", slots=2):
            agent.reply("acquire", ok(after=30))
            await asyncio.ensure_future(redlatch.acquire_async("x", slots=2))

    agent.run(main())
    assert not caplog.messages


def test_block_is_single_use(agent):
    block = redlatch.lock("x")
    with ExitStack() as stack:
        stack.enter_context(block)
        with pytest.raises(RuntimeError, match="already used"):
            stack.enter_context(block)
    assert agent.ops() == ["acquire", "release"]


def test_mutex_confirms_a_timeout_with_one_attempt(agent):
    agent.reply("acquire", error("held", after=5), error("unavailable"))
    with pytest.raises(redlatch.Unavailable):
        redlatch.mutex("x").acquire(timeout=5)
    assert agent.sent("acquire", "wait_ms") == [5000, 0]


def test_released_mutex_keeps_no_hold(agent):
    mutex = redlatch.mutex("x")
    with mutex:
        held = mutex.held
    assert not mutex._holds
    assert held not in redlatch._holds._mutex._blocks


def test_job_does_not_fail_with_the_result_of_another_job(agent):
    agent.reply("once", ok(), error("done"))
    with pytest.raises(RuntimeError), redlatch.once("outer", every=1):
        redlatch.once("inner", every=1).__enter__()


@pytest.mark.parametrize(
    ("grant", "conflicts"), [({"shared": True}, True), ({"shared": True, "weight": 1}, False)]
)
def test_configured_read_lock_cannot_be_reentered_as_a_write_lock(agent, grant, conflicts):
    agent.reply("acquire", ok(**grant))
    redlatch.acquire("x")
    redlatch.acquire("x", reentrant=True)
    with pytest.raises(ValueError, match="shared") if conflicts else nullcontext():
        redlatch.acquire("x", reentrant=True, shared=False)


@pytest.mark.parametrize(("is_block", "deadlocks"), [(True, True), (False, False)])
def test_event_loop_waits_only_for_an_explicit_hold_of_its_thread(agent, is_block, deadlocks):
    with redlatch.lock("x") if is_block else nullcontext(redlatch.acquire("x")):
        agent.run(redlatch.acquire_async("x"))
        assert only_tried(agent) == deadlocks


@pytest.mark.parametrize(("name", "deadlocks"), [("x", True), ("y", False)])
def test_blocking_wait_behind_the_hold_of_another_task(agent, name, deadlocks):
    async def main():
        await asyncio.ensure_future(redlatch.acquire_async("x"))
        await asyncio.ensure_future(redlatch.acquire_async("x"))
        assert not only_tried(agent)
        redlatch.acquire(name)

    agent.run(main())
    assert only_tried(agent) == deadlocks


def test_awaited_task_may_wait_for_an_explicit_hold_of_its_starter(agent, caplog):
    async def main():
        await redlatch.acquire_async("x")
        agent.reply("acquire", ok(after=30))
        await asyncio.ensure_future(redlatch.acquire_async("x"))

    agent.run(main())
    assert not caplog.messages


def test_waiting_tasks_share_an_inspection_of_their_starter(agent, monkeypatch):
    async def main():
        async with redlatch.lock("x"):
            agent.reply("acquire", *[ok(after=3)] * 10)
            waiters = [asyncio.ensure_future(redlatch.acquire_async("x")) for _ in range(10)]
            await asyncio.wait(waiters)

    times = []
    monkeypatch.setattr(_nesting, "_record_awaited", lambda *_: times.append(agent.elapsed))
    agent.run(main())
    assert times == [0, PROBE_INTERVAL]
