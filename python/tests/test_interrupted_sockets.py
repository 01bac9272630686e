"""An exception from a signal handler leaks no descriptor."""

import random
import signal

import pytest

pytestmark = pytest.mark.unix


@pytest.mark.parametrize("exception", ["KeyboardInterrupt", "TimeoutError"])
def test_interrupt_at_any_call_leaks_no_socket(start, exception):
    # A profile function raises at each call and return in turn, as a signal handler could.
    child = start(f"""
        import itertools
        from redlatch._system import _unix_sockets

        def interrupt(frame, event, arg):
            global remaining
            remaining -= 1
            if remaining == 0:
                raise {exception}

        before = os.listdir("/dev/fd")
        for point in itertools.count(1):
            remaining = point
            try:
                sys.setprofile(interrupt)
                ends = _unix_sockets.pair()
                assert ends[0].intact()
                assert _unix_sockets.identify(ends[0].fileno())
                sys.setprofile(None)
                assert remaining > 0, "the exception was swallowed"
                break
            except {exception}:
                ends = None
            assert os.listdir("/dev/fd") == before
        say(point)
    """)
    assert int(child.finish()[0]) > 20


@pytest.mark.proof
@pytest.mark.parametrize("has_outages", [False, True])
@pytest.mark.parametrize("exception", ["KeyboardInterrupt", "TimeoutError"])
def test_random_interrupts_leak_no_descriptor(start, restartable_redis, exception, has_outages):
    seed = random.getrandbits(32)
    print("seed", seed)
    child = start(f"""
        import contextlib, gc, itertools, random
        from redlatch._agent._blocking import BlockingConnection, run

        def interrupt(*_):
            global has_fired
            has_fired = True
            raise {exception}

        def lock_until_interrupted(create, name):
            signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-6, 3e-3))
            while not has_fired:
                with contextlib.suppress(redlatch.LockError), create(name, max_hold=5):
                    pass

        def descriptors():
            '''Count those outside the pool of idle connections, which is bounded.'''
            until(lambda: len(sys._current_frames()) == 1)  # a watcher uses a connection
            gc.collect()
            return len(os.listdir("/dev/fd")) - len(client._supervisor._current.pool.idle)

        random.seed({seed})
        signal.signal(signal.SIGALRM, interrupt)
        client = redlatch.Client({restartable_redis.url!r})
        client.who("x")
        with client.mutex("x"):
            gc.freeze()
        for number in itertools.count(1):
            has_fired = False
            create = getattr(client, random.choice(["lock", "mutex"]))
            with contextlib.suppress({exception}):
                lock_until_interrupted(create, f"x{{number}}")
            gc.collect()
            run(client._supervisor.agent(BlockingConnection))  # a TimeoutError can replace it
            if number % 100 == 0:
                say(descriptors())
                input()
    """)
    counts = []
    faults = [
        restartable_redis.stop,
        restartable_redis.restart,
        lambda: restartable_redis._process.send_signal(signal.SIGSTOP),
        lambda: restartable_redis._process.send_signal(signal.SIGCONT),
    ]
    for batch in range(20):
        counts.append(int(child.read()))
        if has_outages:
            faults[batch % len(faults)]()
        child.proceed()
    print("descriptors after each 100 blocks:", counts)
    assert counts[-1] <= counts[1]
