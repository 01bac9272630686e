"""The wait loop, the lease and the fallback of converted locks, without a server."""

import math

import pytest
import redis

from redlatch._agent._address import Unsupported
from redlatch._system import _platform
from redlatch.redis_py import _lock, adopt
from redlatch.redis_py._lease import LONGEST_MS, Lease
from scripted import NEVER, error, near, ok

HELD = error("held")
OUTAGE = error("unavailable", outage=True)
UNREACHABLE = error("unavailable", outage=True, unreachable=True)


class Connectionless(redis.Redis):
    """A client whose server accepts every script. It never connects."""

    def evalsha(self, digest, count, key, *args):
        return key


@pytest.fixture
def fallbacks(agent, monkeypatch):
    """The blocking_timeout of each call of redis-py's own acquire, which succeeds."""
    timeouts = []

    def acquire(self, sleep, blocking, blocking_timeout, token):
        timeouts.append(blocking_timeout)
        return True

    monkeypatch.setattr(redis.lock.Lock, "acquire", acquire)
    return timeouts


@pytest.fixture
def new_lock(agent, fallbacks, tmp_path):
    """A function that returns a converted lock."""

    def create(renew=True, ttl=None, **options):
        client = Connectionless(unix_socket_path=str(tmp_path / "unused"))
        return adopt(client, renew=renew, ttl=ttl).lock("x", **{"timeout": 10, **options})

    return create


def waits(agent):
    return agent.sent("acquire_token", "wait_ms")


def test_each_wait_gets_the_rest_of_the_time_and_an_attempt_follows(agent, new_lock):
    agent.reply("acquire_token", error("held", after=1), error("unavailable", after=3))
    agent.reply("acquire_token", HELD, error("held", after=6), HELD)
    assert not new_lock(blocking_timeout=10).acquire()
    assert waits(agent) == pytest.approx([0, 9000, 0, 5900, 0], abs=1)
    assert agent.elapsed == near(10.1)


def test_full_queue_is_polled_until_the_deadline(agent, new_lock):
    agent.reply("acquire_token", *[HELD] * 100)
    assert not new_lock().acquire(blocking_timeout=0.25)
    assert agent.sent("acquire_token", "at")[::2] == near([0, 0.1, 0.2, 0.25])


@pytest.mark.parametrize(
    ("own", "arguments", "sent"),
    [
        ({}, {}, [0, -1]),
        ({"blocking": False}, {}, [0]),
        ({}, {"blocking": False}, [0]),
        ({"blocking": False}, {"blocking": True}, [0, -1]),
        ({"blocking_timeout": 5}, {"blocking_timeout": 0}, [0]),
        ({"blocking_timeout": 5}, {"blocking_timeout": 7}, [0, 7000]),
    ],
)
def test_arguments_override_the_wait_of_the_lock(agent, new_lock, own, arguments, sent):
    agent.reply("acquire_token", HELD)
    new_lock(**own).acquire(**arguments)
    assert waits(agent) == sent


def test_outage_at_the_end_of_a_wait_is_not_contention(agent, new_lock, fallbacks):
    agent.reply("acquire_token", HELD, error("held", after=5), OUTAGE, OUTAGE)
    with pytest.raises(redis.ConnectionError):
        new_lock(blocking_timeout=5).acquire()
    assert not fallbacks


def test_contention_between_two_outages_renews_the_retry(agent, new_lock):
    agent.reply("acquire_token", OUTAGE, HELD, HELD, OUTAGE)
    assert new_lock().acquire()


def test_silent_agent_and_an_outage_each_get_a_retry(agent, new_lock, monkeypatch):
    lock = new_lock()
    agent.frozen = True
    monkeypatch.setattr(lock.redis, "evalsha", thaw_after_first_request(agent))
    agent.reply("acquire_token", OUTAGE)
    assert lock.acquire()
    assert lock.fence == 7


def thaw_after_first_request(agent):
    def evalsha(digest, count, key, *args):
        agent.frozen = not agent.requests
        return key

    return evalsha


def test_agent_is_restarted_at_most_every_five_seconds(agent, new_lock):
    started = []
    for pause in 0, 4.75, 0.25:
        agent.advance(pause)
        agent.reply("acquire_token", OUTAGE)
        new_lock().acquire()
        started.append(len(agent.children))
    assert started == [2, 2, 3]


@pytest.mark.parametrize(
    ("options", "waited", "queued_ms", "renewals"),
    [
        ({"timeout": 10}, 9, 10_000, []),
        ({"timeout": 10}, 10, 10_000, [10_000]),
        ({"timeout": 10, "renew": False}, 0, 10_000, [10_000]),
        ({"timeout": 30}, 0, 30_000, []),
        ({"timeout": 60}, 0, 30_000, [60_000]),
    ],
)
def test_queued_grant_gets_its_whole_lease(agent, new_lock, options, waited, queued_ms, renewals):
    agent.reply("acquire_token", HELD, ok(after=waited))
    assert new_lock(**options).acquire()
    assert agent.sent("acquire_token", "ttl_ms")[1] == queued_ms
    assert agent.sent("renew", "ttl_ms") == renewals


def test_queued_grant_that_cannot_be_renewed_is_canceled(agent, new_lock):
    agent.reply("acquire_token", HELD)
    agent.reply("renew", error("lost"))
    assert new_lock(timeout=60).acquire()
    assert agent.sent("cancel", "hold") == [agent.sent("acquire_token", "id")[1]]
    assert waits(agent) == [0, -1, 0]


def test_deadline_counts_from_the_request(agent, new_lock):
    direct, queued = new_lock(), new_lock(timeout=60)
    agent.reply("acquire_token", ok(after=3), HELD)
    agent.reply("renew", ok(after=4))
    direct.acquire()
    assert direct.local.hold.deadline - _platform.now() == 7
    queued.acquire()
    assert queued.local.hold.deadline - _platform.now() == 6


@pytest.mark.parametrize(("timeout", "abandoned"), [(None, [True]), (60, [])])
def test_only_an_unlimited_wait_abandons_the_own_hold(agent, new_lock, timeout, abandoned):
    first, second = new_lock(), new_lock(blocking_timeout=timeout)
    first.acquire()
    agent.reply("acquire_token", HELD)
    second.acquire()
    assert agent.sent("release", "detach") == abandoned


@pytest.mark.parametrize(("held_for", "is_lost"), [(9, False), (10, True)])
def test_unconfirmed_release_is_a_loss_only_after_the_deadline(agent, new_lock, held_for, is_lost):
    lock = new_lock()
    lock.acquire()
    agent.advance(held_for)
    agent.frozen = True
    lock.lua_release = lambda **_: 0  # the key is gone
    if is_lost:
        with pytest.raises(redis.exceptions.LockNotOwnedError):
            lock.release()
    else:
        lock.release()
    assert lock.fence is None


def test_fallback_gets_only_the_rest_of_the_wait(agent, new_lock, fallbacks):
    agent.reply("acquire_token", error("invalid", after=4), error("invalid", after=11))
    for _ in range(2):
        assert new_lock(blocking_timeout=10).acquire()
    assert fallbacks == [6, 0]


def test_server_that_has_served_the_agent_causes_no_fallback(agent, new_lock, fallbacks):
    agent.reply("acquire_token", HELD, UNREACHABLE, UNREACHABLE)
    assert not new_lock().acquire(blocking=False)
    with pytest.raises(redis.ConnectionError):
        new_lock().acquire()
    assert not fallbacks


@pytest.mark.parametrize(
    ("failure", "timeout", "falls_back"),
    [
        (OUTAGE, 10, False),
        (OUTAGE, 0.5, False),
        (UNREACHABLE, 10, True),
        (error("unavailable"), 10, True),
        (error("denied", login_rejected=True), 10, True),
    ],
)
def test_first_failure_falls_back_unless_it_is_an_outage(
    agent, new_lock, fallbacks, failure, timeout, falls_back
):
    agent.reply("acquire_token", failure, failure)
    if falls_back:
        new_lock(timeout=timeout).acquire()
    else:
        with pytest.raises(redis.ConnectionError):
            new_lock(timeout=timeout).acquire()
    assert len(fallbacks) == falls_back


def test_suspension_ends_and_a_success_resets_its_length(agent, new_lock, fallbacks, caplog):
    def uses_agent(pause, *replies):
        agent.advance(pause)
        agent.reply("acquire_token", *replies)
        before = len(waits(agent))
        new_lock().acquire()
        return len(waits(agent)) > before

    rejected = [error("denied", login_rejected=True)] * 2
    assert uses_agent(0, *rejected)
    assert not uses_agent(0.75)
    assert uses_agent(0.25, *rejected)
    assert not uses_agent(1.75)
    assert uses_agent(0.25)
    assert uses_agent(0, *rejected)
    assert uses_agent(1)
    assert len(caplog.messages) == 1


def test_denied_prefixes_are_limited_and_not_tried_again(agent, new_lock, fallbacks):
    agent.reply("acquire_token", *[error("denied")] * 100)
    for _ in range(2):
        lock = new_lock()
        lock.name = ":".join("abcdefghijkl")
        lock.acquire()
    assert len(waits(agent)) == _lock._MAX_PREFIXES
    assert len(fallbacks) == 2


def test_wait_at_a_silent_agent_ends(agent, new_lock):
    lock = new_lock()
    lock.acquire()
    lock.release()
    agent.frozen = True
    agent.reply("acquire_token", NEVER)
    agent.hello = NEVER
    assert lock.acquire()
    assert lock.fence is None
    assert agent.sent("cancel", "hold") == agent.sent("acquire_token", "id")[1:]


def test_extension_counts_from_its_request(agent, new_lock):
    def slow_script(**_):
        agent.advance(3)
        return 1

    lock = new_lock(renew=False)
    lock.acquire()
    lock.lua_reacquire = slow_script
    agent.advance(5)
    lock.reacquire()
    agent.advance(6.75)
    assert not lock.local.hold.lease.is_overdue()
    agent.advance(0.25)
    assert lock.local.hold.lease.is_overdue()


@pytest.mark.parametrize(
    ("extensions", "final_seconds"),
    [
        ([], 100),
        ([(50, False)], 130),
        ([(50, False), (50, False)], 180),
        ([(300, True)], 280),
        ([(40, True)], 40),
        ([(0, True)], 100),
    ],
)
def test_abandoned_lock_gets_the_time_that_it_would_have_without_ttl(
    agent, extensions, final_seconds
):
    lease = Lease(timeout=100, renewed=True, cap_ms=5000)
    lease.begin(_platform.now() + 5)
    agent.advance(1000)
    for seconds, replace in extensions:
        lease.extend(_platform.now(), seconds, replace)
    agent.advance(20)
    assert lease.final_ms() == final_seconds * 1000


@pytest.mark.parametrize(
    ("timeout", "renewed", "ttl_ms", "final_ms"),
    [
        (100, False, 100_000, None),
        (5, True, 5000, None),
        (2, True, 2000, None),
        (None, True, 5000, LONGEST_MS),
    ],
)
def test_ttl_caps_only_a_longer_renewed_lease(agent, timeout, renewed, ttl_ms, final_ms):
    lease = Lease(timeout, renewed, cap_ms=5000)
    lease.begin(_platform.now() + 5)
    assert (lease.ttl_ms, lease.final_ms(), lease.expires) == (ttl_ms, final_ms, True)


@pytest.mark.parametrize("timeout", [0.009, math.ceil(LONGEST_MS / 1000) + 1])
def test_timeout_outside_the_limits_is_left_to_redis_py(timeout):
    with pytest.raises(Unsupported):
        Lease(timeout, renewed=False, cap_ms=None)


def test_wait_does_not_abandon_a_hold_that_another_thread_can_release(agent, new_lock):
    first, second = new_lock(thread_local=False), new_lock()
    first.acquire()
    agent.reply("acquire_token", HELD)
    second.acquire()
    assert "release" not in agent.ops()


@pytest.mark.parametrize(
    ("options", "in_block", "no_renew", "outlive"),
    [
        ({"renew": True}, False, None, None),
        ({"renew": True, "timeout": None}, False, True, False),
        ({"renew": False}, False, True, True),
        ({"renew": False}, True, True, False),
        ({"renew": "with"}, False, True, True),
        ({"renew": "with"}, True, None, None),
    ],
)
def test_only_an_unrenewed_lock_outside_a_block_outlives_its_process(
    agent, new_lock, options, in_block, no_renew, outlive
):
    lock = new_lock(**options)
    if in_block:
        with lock:
            pass
    else:
        lock.acquire()
    assert agent.sent("acquire_token", "no_renew") == [no_renew]
    assert agent.sent("acquire_token", "outlive") == [outlive]


def test_grant_that_the_client_cannot_verify_is_canceled(agent, new_lock, monkeypatch):
    def fail_after_the_grant(digest, count, key, *args):
        if agent.requests:
            raise redis.TimeoutError
        return key

    lock = new_lock()
    monkeypatch.setattr(lock.redis, "evalsha", fail_after_the_grant)
    with pytest.raises(redis.TimeoutError):
        lock.acquire()
    assert agent.sent("cancel", "hold") == agent.sent("acquire_token", "id")


def test_client_that_does_not_find_its_lock_releases_it_and_is_suspended(
    agent, new_lock, fallbacks, monkeypatch
):
    lock = new_lock()
    monkeypatch.setattr(lock.redis, "evalsha", lambda _, count, key, *token: not token and key)
    lock.acquire()
    lock.acquire()
    assert len(fallbacks) == 2
    assert len(waits(agent)) == agent.ops().count("release") == 2
    assert new_lock().acquire() and len(fallbacks) == 2


def test_lease_of_an_unrenewed_lock_begins_at_its_request(agent, new_lock):
    lock = new_lock(renew=False)
    agent.reply("acquire_token", ok(after=3))
    lock.acquire()
    assert not lock.local.hold.lease.is_overdue()
    agent.advance(7)
    assert lock.local.hold.lease.is_overdue()


def test_fence_belongs_to_the_current_token(agent, new_lock):
    lock = new_lock()
    lock.acquire()
    assert lock.fence == 7
    lock.local.token = b"other"
    assert lock.fence is None
