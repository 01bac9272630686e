"""elect."""

import asyncio
import contextvars
import itertools
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

import redlatch
from redlatch._holds import _elect
from redlatch._stopping import _stopper
from support import LONG, command, is_held, kill_agent, lose, until

CANDIDATE = """
    def lead(held):
        try:
            say("leading", held.fence)
            time.sleep(LONG)
        finally:
            say("stopped")

    redlatch.elect("scheduler", lead)
"""


@pytest.mark.unix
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


@pytest.mark.proof
@pytest.mark.unix
@pytest.mark.parametrize("default_store", ["files", "redis"], indirect=True)
def test_hung_leader_is_replaced_without_automatic_renewal(start):
    source = CANDIDATE.replace("lead)", "lead, ttl=3, auto_renew=False)")
    first = start(source.replace("lead, ttl", "lead, on_lost='warn', ttl"))  # it stays hung
    fence = int(first.read().split()[1])
    second = start(source)
    assert int(second.read().split()[1]) > fence
    assert second.read() == "stopped"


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
    request, grants = redlatch._holds._acquire._request, []

    async def lose_first_grants(*arguments):
        grants.append(hold := await request(*arguments))
        if len(grants) > 3:
            return hold
        hold.abort()
        raise redlatch.LockLost("the process was paused")

    monkeypatch.setattr("redlatch._holds._acquire._request", lose_first_grants)
    with ThreadPoolExecutor() as pool:
        assert pool.submit(redlatch.elect, "x", lambda held: len(grants)).result() == 4


@pytest.mark.parametrize("error", [KeyError, redlatch.LockLost, redlatch.Unavailable])
def test_leaders_own_error_ends_the_campaign(error, caplog):
    def lead(held):
        raise error("about another lock")

    with pytest.raises(error, match="another lock"):
        redlatch.elect("x", lead)
    assert not is_held("x")
    assert "the campaign for 'x' has ended" in caplog.text


@pytest.mark.parametrize("options", [{}, {"ttl": -1}])
def test_failed_task_logs_before_it_is_awaited(caplog, options):
    async def lead(held):
        raise ValueError("a bug")

    async def main():
        task = asyncio.create_task(redlatch.elect_async("x", lead, **options))
        await asyncio.wait([task])
        [record] = caplog.records
        assert (record.levelname, record.exc_info[1]) == ("ERROR", task.exception())

    asyncio.run(main())


@pytest.mark.parametrize("call", ["guard", "renew"])
def test_campaign_survives_a_failover_during_a_call(call, monkeypatch, private_redis_url):
    import redis

    monkeypatch.setenv("REDLATCH_URL", private_redis_url)
    server = redis.Redis.from_url(private_redis_url, socket_timeout=None)
    errors = []

    def lead(held):
        if errors:
            return
        server.replicaof("127.0.0.1", server.get_connection_kwargs()["port"])
        try:
            held.renew() if call == "renew" else held.guard("redis.call('INCR', KEYS[1])", ["n"])
        except redlatch.LockError as error:
            errors.append(error)
            raise
        finally:
            server.replicaof("NO", "ONE")

    with server:
        redlatch.elect("x", lead, ttl=LONG)
    assert [type(error) for error in errors] == [redlatch.Unavailable]


def test_campaign_survives_the_agents_exit_during_a_guard(monkeypatch):
    monkeypatch.setenv("REDLATCH_URL", "mem:")
    monkeypatch.setattr("redlatch._holds._watch.in_thread", lambda hold: None)  # only guard notices
    terms = []

    def lead(held):
        terms.append(held)
        if len(terms) > 1:
            return
        kill_agent(held)
        try:
            held.guard("return 1")
        except redlatch.Unavailable as error:
            raise ExceptionGroup("as a TaskGroup does", [error]) from None

    redlatch.elect("x", lead)
    assert len(terms) == 2


def test_unreachable_store_is_logged_once(caplog, capfd, monkeypatch, restartable_redis):
    Path(os.environ["REDLATCH_CONFIG"]).write_text('[defaults]\nretry_start = "0s"\n')
    monkeypatch.setenv("REDLATCH_URL", restartable_redis.url)
    restartable_redis.stop()
    failures = itertools.count(1)

    async def restart_after_three_failures(campaign):
        if next(failures) == 3:
            restartable_redis.restart()

    monkeypatch.setattr(_elect._Campaign, "_back_off", restart_after_three_failures)
    assert redlatch.elect("x", lambda held: "led") == "led"
    [record] = caplog.records
    assert record.levelname == "WARNING" and record.getMessage().startswith("cannot campaign")
    assert not capfd.readouterr().err


def test_outage_is_logged_while_the_agent_retries(caplog, monkeypatch, restartable_redis):
    Path(os.environ["REDLATCH_CONFIG"]).write_text('[defaults]\non_unavailable = "wait"\n')
    monkeypatch.setenv("REDLATCH_URL", restartable_redis.url)
    restartable_redis.stop()
    with ThreadPoolExecutor() as pool:
        campaign = pool.submit(redlatch.elect, "x", lambda held: "led")
        try:
            until(lambda: "cannot campaign" in caplog.text)
        finally:
            restartable_redis.restart()
        assert campaign.result() == "led"
    assert len(caplog.records) == 1


def test_stop_ends_one_waiting_campaign(caplog):
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        with redlatch.lock("x") as held:
            stopped = pool.submit(redlatch.elect, "x", lambda held: "led", stop=stop)
            other = pool.submit(redlatch.elect, "x", lambda held: "led")
            until(lambda: stopped.done() or redlatch.who("x").waiters)
            stop.set()
            assert stopped.result() is None
            held.check()
        assert other.result() == "led"
    assert not caplog.text


def test_stopped_leader_does_not_campaign_again():
    stop, lost, terms = threading.Event(), threading.Event(), []

    def lead(held):
        terms.append(held)
        stop.set()
        lose(held)
        lost.wait()  # otherwise the watcher can log the loss during the next test

    for _ in range(2):
        assert redlatch.elect("x", lead, stop=stop, on_lost=lambda held: lost.set()) is None
    assert len(terms) == 1
    with pytest.raises(TypeError, match="Event"):
        redlatch.elect("x", lead, stop=True)


def test_leader_logs_that_it_has_won(caplog):
    async def lead(held):
        return held.fence

    with caplog.at_level("INFO", "redlatch"):
        fences = [redlatch.elect("x", lambda held: held.fence)]
        fences.append(asyncio.run(redlatch.elect_async("x", lead)))
    assert [(record.levelname, record.message) for record in caplog.records] == [
        ("INFO", f"this process now leads 'x', with fence {fence}") for fence in fences
    ]


def test_close_ends_the_campaign(caplog):
    with redlatch.lock("x"), redlatch.Client() as client, ThreadPoolExecutor() as pool:
        campaign = pool.submit(client.elect, "x", print)
        until(lambda: redlatch.who("x").waiters)
        client.close()
        assert isinstance(campaign.exception(), redlatch.Unavailable)
    assert not caplog.text


def test_coroutine_needs_elect_async():
    with pytest.raises(TypeError, match="elect_async"):
        redlatch.elect("x", lambda held: asyncio.sleep(0))


class Bot:
    """A leader that passes its polling task to asyncio.wait, as aiogram does."""

    def __init__(self):
        self.pollers = []
        self.polling = asyncio.Event()

    async def poll(self):
        self.pollers.append(asyncio.current_task())
        self.polling.set()
        await asyncio.sleep(LONG)

    async def wait(self):
        await asyncio.wait([asyncio.create_task(self.poll())])

    async def wait_in_gather(self):
        await asyncio.gather(self.wait())

    async def wait_in_wait(self):
        await asyncio.wait([asyncio.create_task(self.wait())])

    async def wait_for_gather(self):
        group = asyncio.gather(self.poll())
        group.add_done_callback(asyncio.Future.exception)  # otherwise asyncio logs it later
        await asyncio.wait([group])

    async def wait_for_stubborn_task(self):
        async def stubborn():
            with suppress(asyncio.CancelledError):
                await self.poll()
            await asyncio.sleep(LONG)

        await asyncio.wait([asyncio.create_task(stubborn())])


async def end_first_term(work, ready):
    """Run work in the first term, resign once it is ready, and return in the second term."""
    terms = []

    async def lead(held):
        terms.append(held)
        if len(terms) == 1:
            await work()

    campaign = asyncio.create_task(redlatch.elect_async("x", lead))
    await ready.wait()
    command("resign", "x")
    await campaign


@pytest.mark.parametrize(
    "form", ["wait", "wait_in_gather", "wait_in_wait", "wait_for_gather", "wait_for_stubborn_task"]
)
def test_loss_cancels_the_tasks_that_the_leader_waits_for(form):
    async def main():
        bot = Bot()
        await end_first_term(getattr(bot, form), bot.polling)
        await asyncio.wait(bot.pollers)
        assert [poller.cancelled() for poller in bot.pollers] == [True]

    asyncio.run(main())


@pytest.mark.parametrize("form", ["wait", "wait_in_wait", "wait_for_gather"])
def test_canceled_campaign_cancels_the_tasks_that_the_leader_waits_for(form):
    async def main():
        bot = Bot()
        campaign = asyncio.create_task(redlatch.elect_async("x", lambda _: getattr(bot, form)()))
        await bot.polling.wait()
        campaign.cancel()
        await asyncio.wait([campaign, *bot.pollers])
        assert campaign.cancelled() and bot.pollers[0].cancelled()

    asyncio.run(main())


def test_end_of_a_term_spares_the_tasks_of_others():
    async def lead_with_others():
        elected.set()
        await others_started.wait()
        own = asyncio.create_task(asyncio.sleep(LONG))
        spared["shielded"] = asyncio.create_task(shutdown.wait())
        wrappers.append(asyncio.create_task(await_then_work(spared["awaited indirectly"])))
        shield = asyncio.shield(spared["shielded"])
        waited = own, shield, *wrappers, spared["older"], spared["newer"]
        stopped.append(own)
        asyncio.get_running_loop().call_soon(ready.set)
        await asyncio.wait(waited)

    async def await_then_work(task):
        await task
        await asyncio.sleep(LONG)

    async def main():
        spared["older"] = asyncio.create_task(shutdown.wait())
        spared["awaited indirectly"] = asyncio.create_task(shutdown.wait())
        term = asyncio.create_task(end_first_term(lead_with_others, ready))
        await elected.wait()
        spared["newer"] = asyncio.create_task(shutdown.wait())
        others_started.set()
        await term
        await asyncio.wait(stopped)
        shutdown.set()
        assert await asyncio.gather(*spared.values()) == [True] * 4
        await asyncio.wait(wrappers)

    shutdown, elected, others_started, ready = (asyncio.Event() for _ in range(4))
    spared, stopped, wrappers = {}, [], []
    asyncio.run(main())


@pytest.mark.parametrize("wrap", [lambda work: work, asyncio.gather], ids=["task", "its child"])
def test_repeated_cancellation_spares_an_older_task(wrap, monkeypatch):
    async def work():
        try:
            ready.set()
            await asyncio.sleep(LONG)
        finally:
            cleaning.set()
            await older[0]

    async def start_work():
        await wrap(work())

    async def lead():
        tasks.append(asyncio.create_task(start_work()))
        await asyncio.wait(tasks)

    async def main():
        older.append(asyncio.create_task(shutdown.wait()))
        await end_first_term(lead, ready)
        await cleaning.wait()
        await asyncio.sleep(2 * _stopper.INTERVAL)  # the loop runs the repetition's timer first
        shutdown.set()
        await asyncio.wait([*older, *tasks])
        assert not older[0].cancelled()

    monkeypatch.setattr(_stopper, "CLEANUP_TIME", 0)
    ready, cleaning, shutdown = (asyncio.Event() for _ in range(3))
    older, tasks = [], []
    asyncio.run(main())


def test_end_of_a_term_spares_an_older_task_in_the_same_context():
    async def lead(held):
        if not ready.is_set():
            ready.set()
            await asyncio.wait(older)

    async def main():
        context = contextvars.copy_context()
        older.append(asyncio.create_task(shutdown.wait(), context=context))
        campaign = asyncio.create_task(redlatch.elect_async("x", lead), context=context)
        await ready.wait()
        command("resign", "x")
        await campaign
        shutdown.set()
        assert await older[0]

    ready, shutdown, older = asyncio.Event(), asyncio.Event(), []
    asyncio.run(main())


def test_task_that_the_leader_has_canceled_finishes_its_cleanup(monkeypatch):
    async def work():
        try:
            ready.set()
            await asyncio.sleep(LONG)
        except asyncio.CancelledError:
            cleaning.set()
            return await term_ended.wait()

    async def lead():
        tasks.append(asyncio.create_task(work()))
        try:
            await asyncio.wait(tasks)
        finally:
            tasks[0].cancel()
            await cleaning.wait()

    async def main():
        await end_first_term(lead, ready)
        term_ended.set()
        assert await tasks[0]

    monkeypatch.setattr("redlatch._stopping._stopper.CLEANUP_TIME", LONG)
    ready, cleaning, term_ended = (asyncio.Event() for _ in range(3))
    tasks = []
    asyncio.run(main())


def test_leader_can_stop_its_own_tasks_first(monkeypatch):
    async def work():
        try:
            ready.set()
            await asyncio.sleep(LONG)
        finally:
            await asyncio.sleep(0.2)
            steps.append("cleaned up")

    async def lead():
        task = asyncio.create_task(work())
        try:
            await asyncio.wait([task])
        finally:
            await asyncio.sleep(0.1)
            task.cancel()
            await asyncio.wait([task])

    monkeypatch.setattr("redlatch._stopping._stopper.CLEANUP_TIME", LONG)
    ready, steps = asyncio.Event(), []
    asyncio.run(end_first_term(lead, ready))
    assert steps == ["cleaned up"]
