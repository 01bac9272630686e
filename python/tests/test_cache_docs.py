"""Runs the examples that docs/python/cache.md shows or links to."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest
import redis

import pages
import recipes
import redlatch
import shop
from support import until

PAGE = "docs/python/cache.md"


@pytest.fixture(autouse=True)
def cache_url(project, redis_url, monkeypatch):
    monkeypatch.setenv("CACHE_URL", redis_url)


def test_first_example():
    args = [sys.executable, "-W", "error::UserWarning", "-c", pages.example(PAGE, "fill(")]
    assert "rendered 260000 characters" in subprocess.check_output(args, text=True)


def test_fastapi_caches_models_by_search_text():
    source = pages.recipe("search.py").replace(
        "    return [Product(", "    __import__('shop').record('query')\n    return [Product("
    )
    recipes.write("search.py", source)
    texts = ["", "red shoes ", "https://shop.example/?a=b", "東京\u3000駅" * 50]
    with recipes.serving("uvicorn search:app --fd {fd} --log-level warning") as port:
        for text in texts:
            path = f"/search?text={quote(text, safe='')}"
            for method in "GET", "GET", "DELETE", "GET":
                status, body = recipes.request(port, method, path)
                want = [{"title": text, "cents": 995}] if method == "GET" else None
                assert (status, json.loads(body)) == (200, want)
    assert len(shop.recorded("query")) == 2 * len(texts)


def test_workers_share_one_refresh_of_a_token(start, name, redis_url, tmp_path):
    recipes.write("tokens.py", pages.recipe("tokens.py"))
    program = f"""
        os.chdir({str(tmp_path)!r})
        from tokens import oauth_token
        for _ in sys.stdin:
            say(oauth_token("crm")["access_token"])
    """
    workers = [start(program) for _ in range(3)]
    key = f"redlatch:value:{name}/oauth/crm"
    with redis.Redis.from_url(redis_url) as cache:
        for token in "crm-1", "crm-2":
            with shop.blocked("token"):
                for worker in workers:
                    worker.proceed()
                until(lambda: len(redlatch.who("oauth/crm@fill").waiters) == len(workers) - 1)
            assert {worker.read() for worker in workers} == {token}
            assert 1200 < cache.ttl(key) <= 1740
            cache.expire(key, 0)
    assert len(shop.recorded("token")) == 2


@pytest.mark.parametrize("account", [7, "https://id.example/東京 "])
def test_rejections_of_one_token_cause_one_refresh(account):
    tokens = {}
    exec(pages.recipe("tokens.py"), tokens)

    def replace(rejected):
        tokens["discard_token"](account, rejected)
        return tokens["oauth_token"](account)["access_token"]

    with tokens["cache"], ThreadPoolExecutor(4) as pool:
        revoked = tokens["oauth_token"](account)
        # Four rejections arrive together, and the others after the refresh.
        assert set(pool.map(replace, [revoked] * 12)) == {f"{account}-2"}
    assert len(shop.recorded("token")) == 2
