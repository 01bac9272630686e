"""elect."""

import asyncio
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest

import redlatch
from support import LONG, command, is_held, kill_agent, until

CANDIDATE = """
    def lead(held):
        try:
            say("leading", held.fence)
            time.sleep(LONG)
        finally:
            say("stopped")

    redlatch.elect("scheduler", lead)
"""


def test_resign_stops_the_leader_and_elects_the_next(start):
    first = start(CANDIDATE)
    fences = [first.read().split()[1]]
    second = start(CANDIDATE)
    for leader, follower in (first, second), (second, first):
        until(lambda: redlatch.who("scheduler").waiters)
        command("resign", "scheduler")
        assert leader.read() == "stopped"
        fences.append(follower.read().split()[1])
    assert all(int(a) < int(b) for a, b in itertools.pairwise(fences))


def test_loss_cancels_an_asynchronous_leader(name):
    terms = []

    async def lead(held):
        terms.append(held.fence)
        if len(terms) == 1:
            command("resign", name)
            await asyncio.sleep(LONG)
        return "done"

    assert asyncio.run(redlatch.elect_async(name, lead)) == "done"
    assert len(terms) == 2 and not is_held(name)


def test_campaign_survives_the_agent(monkeypatch):
    monkeypatch.setenv("REDLATCH_URL", "mem:")
    terms = []

    def lead(held):
        terms.append(held)
        if len(terms) == 1:
            kill_agent(held)
            held.check()
        return len(terms)

    with ThreadPoolExecutor() as pool:
        assert pool.submit(redlatch.elect, "x", lead).result() == 2


def test_campaign_survives_grants_that_are_lost_before_they_are_read(monkeypatch):
    request, grants = redlatch._acquire._request, []

    async def lose_first_grants(*arguments):
        grants.append(hold := await request(*arguments))
        if len(grants) > 3:
            return hold
        hold.abort()
        raise redlatch.LockLost("the process was paused")

    monkeypatch.setattr("redlatch._acquire._request", lose_first_grants)
    with ThreadPoolExecutor() as pool:
        assert pool.submit(redlatch.elect, "x", lambda held: len(grants)).result() == 4


@pytest.mark.parametrize("error", [KeyError, redlatch.LockLost, redlatch.Unavailable])
def test_leaders_own_error_ends_the_campaign(error):
    def lead(held):
        raise error("about another lock")

    with pytest.raises(error, match="another lock"):
        redlatch.elect("x", lead)
    assert not is_held("x")


def test_close_ends_the_campaign():
    with redlatch.lock("x"), redlatch.Client() as client, ThreadPoolExecutor() as pool:
        campaign = pool.submit(client.elect, "x", print)
        until(lambda: redlatch.who("x").waiters)
        client.close()
        assert isinstance(campaign.exception(), redlatch.Unavailable)


def test_coroutine_needs_elect_async():
    with pytest.raises(TypeError, match="elect_async"):
        redlatch.elect("x", lambda held: asyncio.sleep(0))
