"""A decorated function that returns a stream."""

import asyncio
import io
import itertools
import tempfile
import wsgiref.util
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


def stream_warnings(caplog):
    return [each for each in caplog.messages if "returned a generator" in each]


def warns(result, caplog):
    caplog.clear()
    redlatch._log._logged.clear()
    assert redlatch.lock("job")(lambda: result)() is result
    return any("docs/python/streams.md" in each for each in stream_warnings(caplog))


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


def test_each_function_warns_once_and_its_stream_is_untouched(caplog):
    @redlatch.lock("chats/{tenant}", slots=2)
    def chat(tenant):
        return rows()

    @redlatch.lock_all(["a", "b"])
    async def download():
        return rows_async()

    for tenant in range(2):
        assert list(chat(tenant)) == ["row"]
        asyncio.run(download())
    first, second = stream_warnings(caplog)
    assert "chat returned" in first and "download returned" in second


def test_function_that_is_decorated_for_each_call_warns_once(caplog):
    for tenant in range(2):
        redlatch.lock(f"chats/{tenant}")(lambda: rows())()
    assert len(stream_warnings(caplog)) == 1


def test_once_says_that_the_job_is_recorded_first(caplog):
    redlatch.once("export", every=3600)(lambda: rows())()
    assert "runs after the job is recorded as done" in stream_warnings(caplog)[0]


def test_generator_function_is_referred_to_the_recipe():
    with pytest.raises(TypeError, match=r"docs/python/streams\.md"):
        redlatch.lock("job")(rows)


def test_streaming_responses_warn(responses, caplog):
    bodies = rows(), rows_async(), Completion(), map(str, rows()), itertools.chain("a", rows())
    for response, body in itertools.product(responses, bodies):
        subclass = type("EventStream", (response,), {})
        for result in response(body), subclass(body), (response(body), 200):
            assert warns(result, caplog), (response, body)


def test_responses_with_finished_data_do_not_warn(responses, caplog):
    from django.core.files.base import ContentFile

    with tempfile.NamedTemporaryFile() as named, tempfile.SpooledTemporaryFile() as spooled:
        files = named, named.file, spooled, io.BytesIO(), io.StringIO(), ContentFile(b"a")
        readers = wsgiref.util.FileWrapper(named), ContentFile(b"a").chunks()
        data = "text", b"bytes", ["row"], ("row",), iter(["row"]), {1: "row"}.values()
        for response, body in itertools.product(responses, [*files, *readers, *data]):
            assert not warns(response(body), caplog), (response, body)


def test_ordinary_responses_do_not_warn(django_http, caplog):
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
    assert [result for result in results if warns(result, caplog)] == []


def test_middleware_that_passes_on_a_finished_response_does_not_warn(caplog):
    from starlette.middleware.base import BaseHTTPMiddleware
    from starlette.responses import PlainTextResponse

    @redlatch.lock("requests")
    async def one_at_a_time(request, call_next):
        return await call_next(request)

    app = BaseHTTPMiddleware(PlainTextResponse("done"), one_at_a_time)
    send = mock.AsyncMock()
    asyncio.run(app({"type": "http"}, mock.AsyncMock(), send))
    assert b"".join(call.args[0].get("body", b"") for call in send.await_args_list) == b"done"
    assert stream_warnings(caplog) == []


def test_other_results_do_not_warn(caplog):
    ended = rows()
    ended.close()
    odd_module = type("Proxy", (), {"__module__": []})()
    results = None, 0, "", (), ((),), [1], {}, range(3), iter([1]), rows, type, ended, odd_module
    assert [result for result in results if warns(result, caplog)] == []


def test_result_that_cannot_be_examined_is_returned(caplog):
    class Opaque(type):
        def __getattribute__(cls, name):
            raise RuntimeError(name)

    assert not warns(Opaque("Result", (), {})(), caplog)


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
