"""Records each wait, hold and cached call as an OpenTelemetry span.

Import this module after any call of redlatch.configure that has a URL, which would reset on_event.
If you also collect metrics, pass one function that calls both handlers.

A span is created when its event ends, as a child of the caller's current span. The spans inside a
block are therefore its siblings. The span of a lost lock can lack a parent, because a thread of
redlatch can report the loss.

The status has only the class of an exception, because its text can contain a secret.
"""

import time

from opentelemetry import trace

import redlatch

tracer = trace.get_tracer("redlatch")


def record_span(event: redlatch.Event) -> None:
    end = time.time_ns()
    span = tracer.start_span(
        f"redlatch {event.kind}",
        start_time=end - int(event.seconds * 1e9),
        attributes={"redlatch.name": event.name},
    )
    is_duplicate = isinstance(event.error, redlatch.AlreadyDone)
    if event.error is not None and not is_duplicate:
        span.set_status(trace.StatusCode.ERROR, type(event.error).__name__)
    span.end(end)


redlatch.configure(on_event=record_span)
