"""Detects a result whose work runs after a decorated function has returned.

It examines the result's type first, because isinstance would evaluate a lazy object.
"""

from types import AsyncGeneratorType, GeneratorType
from typing import Any

# The attribute that has a response's body, by the module of one of the response's classes.
_BODY_ATTRIBUTES = {
    "django.http.response": "_iterator",
    "starlette.responses": "body_iterator",
    "werkzeug.wrappers.response": "response",
}

# The iterators of these modules read a file, which the function has already written.
_FILE_MODULES = (
    "django.core.files.base",
    "gunicorn.http.wsgi",
    "tempfile",
    "werkzeug.wsgi",
    "wsgiref.util",
)


def is_future(result: object) -> bool:
    """Report whether result is a future of any library, or a Deferred of Twisted.

    A finished one counts too, so that the answer does not depend on timing. Being awaitable is not
    enough, because some clients and database rows are.
    """
    kind = type(result)
    return hasattr(kind, "add_done_callback") or hasattr(kind, "addCallbacks")


def is_stream(result: Any) -> bool:
    """Report whether result is a generator, or a response whose body has yet to be produced."""
    if type(result) is tuple and result:
        result = result[0]  # a view of Flask can return (body, status)
    kind = type(result)
    if kind is GeneratorType or kind is AsyncGeneratorType:
        return _has_work_left(result)
    for base in kind.__mro__[:-1]:
        module = getattr(base, "__module__", None)  # a proxy class can make this a property
        if type(module) is str and module in _BODY_ATTRIBUTES:
            attributes = getattr(result, "__dict__", {})
            is_django_file = attributes.get("file_to_stream") is not None
            return not is_django_file and _has_work_left(attributes.get(_BODY_ATTRIBUTES[module]))
    return False


def _has_work_left(body: Any) -> bool:
    kind = type(body)
    if kind is not GeneratorType and kind is not AsyncGeneratorType:
        is_collection = hasattr(kind, "__len__") or hasattr(kind, "__length_hint__")
        is_file = hasattr(kind, "seek") or kind.__module__ in _FILE_MODULES
        return not (body is None or is_collection or is_file)
    frame = body.gi_frame if kind is GeneratorType else body.ag_frame
    if frame is None:  # the generator has ended
        return False
    module = frame.f_globals.get("__name__")
    if module == "starlette.concurrency":  # it wraps every synchronous body, even a list
        return _has_work_left(frame.f_locals.get("iterator"))
    if module == "starlette.middleware.base":  # call_next returns every response as a stream
        return False
    return module not in _FILE_MODULES
