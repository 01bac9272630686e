"""A decorated function that returns a stream or a future, whose work would run without the lock."""

import asyncio
import io
import itertools
import tempfile
import wsgiref.util
from concurrent.futures import Future
from unittest import mock

import pytest

import redlatch


def rows():
    yield "row"


async def rows_async():
    yield "row"


class Completion:
    """Streams like the result of a language model's client."""

    def __iter__(self):
        yield "word"


def is_rejected(result):
    try:
        assert redlatch.lock("job")(lambda: result)() is result
    except TypeError as error:
        assert "would run without the lock" in str(error)
        return True
    return False


@pytest.fixture
def django_http(monkeypatch):
    """The module django.http, which works without configuring Django for this process."""
    from django import http
    from django.conf import global_settings

    monkeypatch.setitem(vars(http.response), "settings", global_settings)
    return http


@pytest.fixture
def responses(django_http):
    """The streaming response of each framework."""
    import flask
    from starlette.responses import StreamingResponse

    return flask.Response, StreamingResponse, django_http.StreamingHttpResponse


class Deferred:
    """Has the method by which Twisted's class is recognized."""

    def addCallbacks(self):
        pass


def finished_future():
    future = Future()
    future.set_result(None)
    return future


RESULTS = {
    "generator": (rows, "return finished data"),
    "async_generator": (rows_async, "docs/python/streams.md"),
    "coroutine": (lambda: asyncio.sleep(0), "await it"),
    "Future": (Future, "wait for it"),
    "finished Future": (finished_future, "wait for it"),
    "Deferred": (Deferred, "wait for it"),
}


@pytest.mark.parametrize("kind", RESULTS)
def test_unfinished_result_is_rejected_and_fails_its_job(kind):
    new_result, remedy = RESULTS[kind]

    async def new_result_async():
        return new_result()

    decorators = redlatch.lock("job"), redlatch.lock_all(["job"]), redlatch.once("job", every=3600)
    for decorate in decorators:
        with pytest.raises(TypeError, match=remedy):
            decorate(lambda: new_result())()
        with pytest.raises(TypeError, match=remedy):
            asyncio.run(decorate(new_result_async)())
    assert redlatch.who("job").state == "free"


def test_returned_task_is_rejected():
    @redlatch.lock("job")
    async def start():
        return asyncio.create_task(asyncio.sleep(0))

    with pytest.raises(TypeError, match="the returned Task"):
        asyncio.run(start())


def test_generator_function_is_referred_to_the_recipe():
    with pytest.raises(TypeError, match=r"docs/python/streams\.md"):
        redlatch.lock("job")(rows)


def test_streaming_responses_are_rejected(responses):
    bodies = rows(), rows_async(), Completion(), map(str, rows()), itertools.chain("a", rows())
    for response, body in itertools.product(responses, bodies):
        subclass = type("EventStream", (response,), {})
        for result in response(body), subclass(body), (response(body), 200):
            assert is_rejected(result), (response, body)


def test_responses_with_finished_data_are_accepted(responses):
    from django.core.files.base import ContentFile

    with tempfile.NamedTemporaryFile() as named, tempfile.SpooledTemporaryFile() as spooled:
        files = named, named.file, spooled, io.BytesIO(), io.StringIO(), ContentFile(b"a")
        readers = wsgiref.util.FileWrapper(named), ContentFile(b"a").chunks()
        data = "text", b"bytes", ["row"], ("row",), iter(["row"]), {1: "row"}.values()
        for response, body in itertools.product(responses, [*files, *readers, *data]):
            assert not is_rejected(response(body)), (response, body)


def test_ordinary_responses_are_accepted(django_http):
    import flask
    from starlette import responses

    with flask.Flask(__name__).test_request_context(headers={"Range": "bytes=0-1"}):
        results = [
            flask.jsonify(a=1),
            flask.redirect("/"),
            flask.send_file(io.BytesIO(b"text"), "text/plain"),
            flask.send_file(io.BytesIO(b"text"), "text/plain", conditional=False),
            django_http.HttpResponse(rows()),  # it consumes the generator at once
            django_http.JsonResponse({}),
            django_http.FileResponse(io.BytesIO()),
            responses.JSONResponse({}),
            responses.FileResponse(__file__),
            mock.Mock(spec=responses.StreamingResponse),
        ]
    assert [result for result in results if is_rejected(result)] == []


def test_middleware_that_passes_on_a_finished_response_is_accepted():
    from starlette.middleware.base import BaseHTTPMiddleware
    from starlette.responses import PlainTextResponse

    @redlatch.lock("requests")
    async def one_at_a_time(request, call_next):
        return await call_next(request)

    app = BaseHTTPMiddleware(PlainTextResponse("done"), one_at_a_time)
    send = mock.AsyncMock()
    asyncio.run(app({"type": "http"}, mock.AsyncMock(), send))
    assert b"".join(call.args[0].get("body", b"") for call in send.await_args_list) == b"done"


def test_other_results_are_accepted():
    ended = rows()
    ended.close()
    odd_module = type("Proxy", (), {"__module__": []})()
    awaitable_row = type("Row", (), {"__await__": rows})()
    assert not is_rejected(awaitable_row)
    results = None, 0, "", (), ((),), [1], {}, range(3), iter([1]), rows, type, ended, odd_module
    assert [result for result in results if is_rejected(result)] == []


def test_lazy_result_is_not_evaluated():
    from django.utils.functional import SimpleLazyObject

    load = mock.Mock()

    @redlatch.lock("job")
    async def current_user():
        return SimpleLazyObject(load)

    async def main():
        await current_user()

    asyncio.run(main())
    load.assert_not_called()
