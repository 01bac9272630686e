"""The loop that campaigns for leadership, and the repeated stopping of work, in virtual time."""

import asyncio
import contextlib
import itertools
import random
import sys

import pytest

import redlatch
from redlatch._agent._blocking import STOP_INTERVAL
from redlatch._stopping import _interrupt, _tracing
from scripted import NEVER, error, near, ok

OUTAGE = error("unavailable", outage=True)


@pytest.fixture(autouse=True)
def longest_delays(monkeypatch):
    monkeypatch.setattr(random.SystemRandom, "uniform", lambda self, low, high: high)


class StopAt:
    """An event that is set at a virtual time."""

    def __init__(self, agent, seconds):
        self._agent = agent
        self._seconds = seconds

    def is_set(self):
        return self._agent.elapsed >= self._seconds


def elect(lead, **options):
    """Campaign without the handler of an interrupt."""
    return redlatch.elect("x", lead, on_lost="warn", **options)


def intervals(times):
    return [later - earlier for earlier, later in itertools.pairwise(times)]


def unavailable(name):
    outage = redlatch.Unavailable("outage")
    outage.name = name
    return outage


def group(*errors):
    return ExceptionGroup("group", errors)


def test_every_term_can_do_without_automatic_renewal(agent):
    async def lead(_):
        return "led"

    agent.reply("acquire", OUTAGE)
    assert elect(lambda _: "led", auto_renew=False) == "led"
    assert agent.run(redlatch.elect_async("x", lead, auto_renew=False)) == "led"
    assert agent.sent("acquire", "no_renew") == [True] * 3


def test_delay_between_campaigns_doubles_up_to_five_seconds(agent):
    agent.reply("acquire", *[OUTAGE] * 8)
    assert elect(lambda _: "led") == "led"
    assert intervals(agent.sent("acquire", "at")) == near([0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 5])
    assert set(agent.sent("acquire", "wait_ms")) == {-1}


@pytest.mark.parametrize(("term", "delay"), [(29, 0.8), (31, 0.1)])
def test_only_a_stable_term_resets_the_delay(agent, term, delay):
    def lead(held):
        agent.advance(term)
        held.check()

    agent.reply("acquire", OUTAGE, OUTAGE, OUTAGE, ok(after=5))
    agent.reply("check", error("lost"))
    elect(lead)
    assert intervals(agent.sent("acquire", "at"))[-1] == near(5 + term + delay)


def test_outage_after_a_stable_term_does_not_reset_the_delay_again(agent):
    def lead(held):
        agent.advance(31)
        held.check()

    agent.reply("acquire", ok(), OUTAGE, OUTAGE)
    agent.reply("check", error("lost"))
    elect(lead)
    assert intervals(agent.sent("acquire", "at")) == near([31.1, 0.2, 0.4])


@pytest.mark.parametrize(
    ("failure", "continues"),
    [
        (unavailable("x"), True),
        (unavailable("other"), False),
        (redlatch.LockLost("another lock"), False),
        (group(unavailable("x"), group(unavailable("x"))), True),
        (group(unavailable("x"), ValueError()), False),
    ],
)
def test_leader_campaigns_again_only_after_its_own_outage(agent, failure, continues):
    failures = [failure]

    def lead(_):
        if failures:
            raise failures.pop()

    if continues:
        elect(lead)
    else:
        with pytest.raises(type(failure)):
            elect(lead)
    assert agent.ops() == ["acquire", "release"] * (2 if continues else 1)


def test_any_error_after_a_loss_starts_another_campaign(agent, caplog):
    def lead(held):
        try:
            held.check()
        except redlatch.LockLost:
            raise ValueError from None
        return "led"

    agent.reply("check", error("lost"))
    assert elect(lead) == "led"
    assert "campaigning for 'x' again" in caplog.text


def test_rejected_campaign_is_logged_and_not_repeated(agent, caplog):
    agent.reply("acquire", error("invalid"))
    with pytest.raises(ValueError):
        elect(print)
    assert caplog.messages == ["the campaign for 'x' has ended"]


def test_stop_ends_a_wait_and_withdraws_it(agent):
    agent.reply("acquire", NEVER)
    assert elect(pytest.fail, stop=StopAt(agent, 7.05)) is None
    assert agent.elapsed <= 7.05 + STOP_INTERVAL
    assert agent.sockets[0].closed


def test_campaign_with_a_stop_notices_a_frozen_agent(agent):
    agent.frozen = True
    elect(pytest.fail, stop=StopAt(agent, 20))
    assert len(agent.children) == 2


def test_stop_ends_the_delay_between_campaigns(agent):
    agent.reply("acquire", *[OUTAGE] * 100)
    elect(pytest.fail, stop=StopAt(agent, 7.05))
    assert agent.elapsed <= 7.05 + STOP_INTERVAL


def test_grant_after_a_stop_is_released_without_a_term(agent):
    agent.reply("acquire", ok(after=STOP_INTERVAL / 2))
    elect(pytest.fail, stop=StopAt(agent, STOP_INTERVAL / 4))
    assert agent.ops() == ["acquire", "release"]


def test_close_during_the_delay_ends_the_campaign(agent, caplog):
    async def main():
        agent.reply("acquire", *[OUTAGE] * 100)
        campaign = asyncio.ensure_future(redlatch.elect_async("x", pytest.fail))
        await asyncio.sleep(7)
        await redlatch.close_async()
        with pytest.raises(redlatch.Unavailable):
            await campaign

    agent.run(main())
    assert len(agent.children) == 1
    assert "has ended" not in caplog.text


def test_error_of_an_asynchronous_leader_ends_the_campaign(agent):
    async def lead(_):
        raise ValueError

    with pytest.raises(ValueError):
        agent.run(redlatch.elect_async("x", lead))
    assert agent.ops() == ["acquire", "release"]


def test_canceled_campaign_logs_nothing(agent, caplog):
    agent.reply("acquire", NEVER)
    with pytest.raises(asyncio.TimeoutError):
        agent.run(asyncio.wait_for(redlatch.elect_async("x", pytest.fail), 1))
    assert not caplog.messages


def test_only_what_the_agent_has_not_logged_is_logged(agent, caplog):
    failures = [unavailable("x")]

    def lead(_):
        if failures:
            raise failures.pop()

    agent.reply("acquire", OUTAGE, *[error("lost")] * 3)
    elect(lead)
    assert [message.partition(" after ")[2] for message in caplog.messages] == [
        "LockLost('lost')",
        "Unavailable('outage')",
    ]


def test_leaders_callback_replaces_the_interrupt(agent):
    losses = []

    def lead(_):
        if not losses:
            agent.run_threads()

    agent.reply("check", error("lost"))
    redlatch.elect("x", lead, on_lost=losses.append)
    assert len(losses) == 1


def run_lost_block(agent, work):
    """Run a coroutine function in a block whose loss is reported at the time 1."""

    async def main():
        agent.reply("check", error("lost", after=1 - redlatch._holds._watch.DELAY))
        async with redlatch.lock("x"):
            await work()

    with pytest.raises(redlatch.LockLost):
        agent.run(main())


def test_swallowed_cancellation_is_repeated_at_once(agent):
    times = []

    async def swallow():
        for _ in range(3):
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                times.append(agent.elapsed)

    run_lost_block(agent, swallow)
    assert times == near([1, 1.05, 1.1])


def test_cleanup_gets_three_seconds_from_each_cancellation(agent):
    times = []

    async def clean_up(depth=2):
        try:
            await asyncio.sleep(3600)
        finally:
            times.append(agent.elapsed)
            if depth:
                await clean_up(depth - 1)

    run_lost_block(agent, clean_up)
    assert intervals(times) == pytest.approx([3, 3], abs=0.06)


def test_cancellations_end_with_the_block(agent):
    async def main():
        agent.reply("check", error("lost"))
        with pytest.raises(redlatch.LockLost):
            async with redlatch.lock("x"):
                await asyncio.sleep(3600)
        await asyncio.sleep(60)
        assert not asyncio.get_running_loop()._scheduled

    agent.run(main())


@pytest.mark.parametrize(
    ("is_handled", "pauses"), [(True, [0.05] * 7), (False, [0.05, 0.1, 0.2, 0.4, 0.8, 1, 1])]
)
def test_signals_slow_down_only_while_they_are_not_handled(agent, is_handled, pauses, monkeypatch):
    times, block = [], sys._getframe()

    def send(handler, interrupter):
        times.append(agent.elapsed)
        if is_handled:
            with contextlib.suppress(KeyboardInterrupt):
                interrupter.on_signal(block)
        interrupter.finished = len(times) == 8

    monkeypatch.setattr(_interrupt._Handler, "send", send)
    monkeypatch.setattr(_tracing, "watch", lambda *_: None)
    agent.reply("check", error("lost"))
    with pytest.raises(redlatch.LockLost), redlatch.lock("x"):
        agent.run_threads()
    assert intervals(times) == near(pauses)
