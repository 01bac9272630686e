"""redlatch.testing.override."""

import asyncio
import gc
import os
import subprocess
import sys
from unittest import mock

import pytest

import redlatch
from redlatch.testing import override
from support import LONG, command, is_held


@pytest.fixture
def url(tmp_path):
    return f"file:{tmp_path}/private"


def test_wins_over_configure_and_client(url):
    with override(url):
        redlatch.configure("invalid:", namespace="shop", password=lambda: 1 / 0)
        with redlatch.lock("job", note="in the test"):
            assert asyncio.run(redlatch.Client("invalid:").who_async("shop/job")).holders
            assert "in the test" in command("who", "shop/job")
    with pytest.raises(redlatch.Unavailable, match="password function"):
        redlatch.who("job")


def test_client_that_has_locked_is_covered_and_restored():
    with redlatch.Client("mem:") as client, client.lock("job") as outer:
        with override("mem:"):
            with client.lock("job", reentrant=True):
                assert client.who("job").holders
                with override("mem:"), client.lock("job", reentrant=True):
                    assert client.who("job").holders
                    assert client.mark("seen", every=LONG)
                assert client.mark("seen", every=LONG)
            client.close()
            assert client.mark("seen", every=LONG)
        outer.renew()
        assert client.who("job").holders and client.mark("seen", every=LONG)


def test_end_releases_locks_and_restores_the_environment(url, monkeypatch):
    monkeypatch.delenv("REDLATCH_URL")
    before = dict(os.environ)
    with pytest.raises(KeyError), override(url):
        redlatch.Client().acquire("job", ttl=LONG)
        raise KeyError
    assert dict(os.environ) == before
    redlatch.configure(url)
    assert not is_held("job")


def test_dropped_client_does_not_keep_its_agent():
    with override("mem:"):
        client = redlatch.Client()
        client.who("job")
        process = client._supervisor.effective()._current.process
        del client
        gc.collect()
        assert process.stopping


def test_outlasts_a_replaced_environment(url):
    before = dict(os.environ)
    with override(url), mock.patch.dict(os.environ, before, clear=True):
        assert redlatch.mark("seen", every=LONG)
    assert redlatch.mark("seen", every=LONG)


def test_outage_of_the_real_store_does_not_apply(monkeypatch):
    monkeypatch.setattr(redlatch._default._supervisor, "unavailable_until", float("inf"))
    with override("mem:"):
        options = {"keep": LONG, "on_unavailable": "load"}
        assert redlatch.fill("page", lambda: "first", **options) == "first"
        assert redlatch.fill("page", lambda: "second", **options) == "first"


def test_subprocess_is_covered(url, start):
    with override(url), redlatch.lock("job"):
        assert start("redlatch.configure('invalid:'); say(is_held('job'))").finish() == ["True"]


@pytest.mark.unix
@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_children_follow_each_block(method, url, tmp_path):
    (tmp_path / "main.py").write_text(f"""
import multiprocessing, redlatch.testing

def mark():
    return redlatch.mark("seen", every=3600)

def mark_in_both():
    with multiprocessing.get_context({method!r}).Pool(1) as pool:
        print(pool.apply(mark), mark(), flush=True)

if __name__ == "__main__":
    for suffix in "12":
        with redlatch.testing.override({url!r} + suffix):
            mark_in_both()
    mark_in_both()
""")
    output = subprocess.check_output([sys.executable, tmp_path / "main.py"], text=True)
    assert output.splitlines() == ["True False"] * 3


@pytest.mark.unix
@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_children_use_the_cache_keys_of_each_block(method, url, tmp_path):
    (tmp_path / "main.py").write_text(f"""
import multiprocessing, redlatch.testing, types

def key():
    keys = []
    cache = types.SimpleNamespace(get=len, set=lambda key, *_: keys.append(key))
    redlatch.forget("page", cache=cache)
    return keys[0]

if __name__ == "__main__":
    redlatch.configure(namespace="shop")
    for _ in range(2):
        with redlatch.testing.override({url!r}):
            with multiprocessing.get_context({method!r}).Pool(1) as pool:
                print(pool.apply(key), key(), flush=True)
""")
    output = subprocess.check_output([sys.executable, tmp_path / "main.py"], text=True)
    first_child, first_parent, second_child, second_parent = output.split()
    assert first_child == first_parent != second_parent == second_child


@pytest.mark.parametrize(("value", "error"), [(None, TypeError), ("", ValueError)])
def test_missing_url_is_rejected(value, error):
    with pytest.raises(error, match="url must"), override(value):
        pass
