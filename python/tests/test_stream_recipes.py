"""Runs the recipes of docs/python/streams.md on uvicorn and gunicorn.

The servers never collect garbage, and a stream ends only when the test allows it. A lock that
becomes free was therefore released by the recipe.
"""

import http.client
import itertools
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest

import recipes
import redlatch
import streaming_shop
from golang import REPOSITORY
from streaming_shop import allow, events
from support import LONG, command, until

pytestmark = [pytest.mark.proof, pytest.mark.usefixtures("project")]

PAGE = (REPOSITORY / "docs/python/streams.md").read_text(encoding="utf-8")
REQUESTS, SLOTS = 60, 2

FASTAPI = """
from chat_api import Depends, app, chat, slot

app.head("/chats/{tenant}", dependencies=[Depends(slot)])(chat)  # otherwise the status is 405
"""

FASTAPI_WITH_PLAIN_GENERATOR = f"""{FASTAPI}
import shop

shop.answer_async = shop.answer
"""

FASTAPI_WITH_MIDDLEWARE = f"""{FASTAPI}
from fastapi import Response

@app.middleware("http")
async def middleware(request, call_next):
    response = await call_next(request)
    if "raise" in request.query_params:
        raise RuntimeError("the session store is down")
    return Response(status_code=500) if "replace" in request.query_params else response
"""

FLASK = """
from chat_app import app
from flask import Response, request

@app.after_request
def middleware(response):
    if "raise" in request.args and response.status_code == 200:
        raise RuntimeError("the session store is down")
    return Response(status=500) if "replace" in request.args else response
"""

DJANGO = """
from catalog.chats import chat
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

def middleware(get_response):
    def handle(request):
        response = get_response(request)
        response.cycle = response  # reference counting must not be what closes the stream
        if "raise" in request.GET:
            raise RuntimeError("the session store is down")
        return HttpResponse(status=500) if "replace" in request.GET else response

    return handle

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    MIDDLEWARE=["django.middleware.common.CommonMiddleware", "main.middleware"],
    ROOT_URLCONF="main",
    SECRET_KEY="test",
)
urlpatterns = [path("chats/<int:tenant>", chat)]
app = get_wsgi_application()
"""

UVICORN = "uvicorn --no-access-log --fd {fd} main:app"
GUNICORN = "gunicorn --workers 2 --timeout 0 --no-control-socket --bind fd://{fd} main:app"
GTHREAD = f"{GUNICORN} --worker-class gthread --threads 8"
GEVENT = f"{GUNICORN} --worker-class gevent"

DEPLOYMENTS = {
    "fastapi": (FASTAPI, UVICORN),
    "fastapi-plain-generator": (FASTAPI_WITH_PLAIN_GENERATOR, UVICORN),
    "fastapi-middleware": (FASTAPI_WITH_MIDDLEWARE, UVICORN),
    "flask-gthread": (FLASK, GTHREAD),
    "flask-gevent": (FLASK, GEVENT),
    "django-gthread": (DJANGO, GTHREAD),
    "django-gevent": (DJANGO, GEVENT),
}


def serving(deployment, page=PAGE):
    source, server = DEPLOYMENTS[deployment]
    shutil.copy(streaming_shop.__file__, "shop.py")
    recipes.write_files(page)
    recipes.write("main.py", f"import gc\ngc.disable()\n{source}")
    return recipes.serving(server)


@contextmanager
def requesting(port, tenant):
    """Yield a connection whose stream has begun, but has sent no text."""
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("GET", f"/chats/{tenant}")
        until(lambda: events(tenant))
        assert holders(tenant) == 1
        yield connection


@contextmanager
def streaming(port, tenant):
    """Yield a response whose first line has arrived."""
    with requesting(port, tenant) as connection:
        allow(tenant, "start")
        with connection.getresponse() as response:
            assert (response.status, response.readline()) == (200, b"first\n")
            assert holders(tenant) == 1
            yield response


def holders(tenant):
    return len(redlatch.who(f"chats/{tenant}").holders)


def get(port, tenant):
    status, text = recipes.request(port, "GET", f"/chats/{tenant}")
    return status, text.split()


def assert_ends_early(response):
    with suppress(http.client.IncompleteRead, ConnectionResetError):
        assert b"last" not in response.read()


def whole_response(port, tenant):
    with streaming(port, tenant) as response:
        allow(tenant, "finish")
        assert response.read().split() == [b"last"]


def disconnect_before_first_byte(port, tenant):
    with requesting(port, tenant):
        pass
    allow(tenant, "start")  # gunicorn notices only when it writes


def disconnect_after_first_byte(port, tenant):
    with streaming(port, tenant):
        pass


def head(port, tenant):
    allow(tenant, "start")
    allow(tenant, "finish")  # Django runs the stream even for HEAD
    assert recipes.request(port, "HEAD", f"/chats/{tenant}") == (200, "")


def exception_before_first_byte(port, tenant):
    with requesting(port, tenant) as connection:
        allow(tenant, "fail")
        assert_ends_early(connection.getresponse())


def exception_after_first_byte(port, tenant):
    with streaming(port, tenant) as response:
        allow(tenant, "fail")
        assert_ends_early(response)


def lost_lock(port, tenant):
    with streaming(port, tenant) as response:
        command("break", f"chats/{tenant}", "--now", "--yes", "--reason", "test")
        assert_ends_early(response)


def more_requests_than_slots(port, tenant):
    allow(tenant, "start")
    with ThreadPoolExecutor(REQUESTS) as pool:
        calls = [pool.submit(get, port, tenant) for _ in range(REQUESTS)]
        try:
            until(lambda: sum(call.done() for call in calls) + len(events(tenant)) >= REQUESTS)
        finally:
            allow(tenant, "finish")
    served, refused = [(200, ["first", "last"])] * SLOTS, [(429, [])] * (REQUESTS - SLOTS)
    assert sorted(call.result() for call in calls) == served + refused


def middleware_replaces_response(port, tenant):
    allow(tenant, "start")
    assert recipes.request(port, "GET", f"/chats/{tenant}?replace")[0] == 500


def middleware_raises(port, tenant):
    allow(tenant, "start")
    assert recipes.request(port, "GET", f"/chats/{tenant}?raise")[0] == 500


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_lock_lasts_as_long_as_the_stream(deployment):
    situations = [
        whole_response,
        disconnect_before_first_byte,
        disconnect_after_first_byte,
        head,
        exception_before_first_byte,
        exception_after_first_byte,
        lost_lock,
        more_requests_than_slots,
    ]
    source, _ = DEPLOYMENTS[deployment]
    if "middleware" in source:
        situations += [middleware_replaces_response, middleware_raises]
    with serving(deployment) as port:
        for tenant, situation in enumerate(situations):
            situation(port, tenant)
            ended = time.monotonic()
            until(lambda tenant=tenant: not holders(tenant))
            print(f"{situation.__name__}: free after {time.monotonic() - ended:.2f} s")


def test_fastapi_releases_a_silent_stream_after_a_disconnect():
    with serving("fastapi") as port:
        with requesting(port, 1):
            pass
        until(lambda: not holders(1))
    assert events(1) == ["entered"]


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_waiting_requests_are_all_served(deployment):
    page = PAGE.replace("wait=0", f"wait={LONG}")
    with ThreadPoolExecutor(REQUESTS) as pool, serving(deployment, page) as port:
        calls = [pool.submit(get, port, 1) for _ in range(REQUESTS)]
        until(lambda: len(events(1)) >= SLOTS and redlatch.who("chats/1").waiters)
        allow(1, "start")
        allow(1, "finish")
        assert [call.result() for call in calls] == [(200, ["first", "last"])] * REQUESTS
    running = itertools.accumulate(1 if event == "entered" else -1 for event in events(1))
    assert max(running) == SLOTS
