"""The recipes for Prometheus and OpenTelemetry, as the manual prints them."""

import json
import os

import pytest

import pages

pytestmark = pytest.mark.unix

WORK = """
from contextlib import suppress

for order in range(3):
    with redlatch.lock(f"order:{os.getpid()}-{order}"):
        pass
for fails in True, False, False:
    with suppress(OSError, redlatch.AlreadyDone), redlatch.once(f"jobs/{os.getpid()}", every=600):
        if fails:
            raise OSError("the charge failed")
for _ in range(2):
    redlatch.fill(f"prices/{os.getpid()}", lambda: "995", keep=600)
"""

PRINT_COUNTS = """
from prometheus_client.parser import text_string_to_metric_families

for family in text_string_to_metric_families(all_workers().decode()):
    for sample in family.samples:
        if sample.name == "lock_seconds_count":
            say("{group} {kind} {error}".format(**sample.labels).strip() + f": {sample.value:g}")
"""

TRACE = """
import json
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

provider, exporter = TracerProvider(), InMemorySpanExporter()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
with tracer.start_as_current_span("request") as request:
    exec({work!r})
for span in exporter.get_finished_spans()[:-1]:
    assert span.parent == request.get_span_context() and span.start_time < span.end_time
    say(json.dumps([span.attributes["redlatch.name"], span.name, span.status.description]))
"""


def test_prometheus_counts_the_outcomes_of_all_workers(monkeypatch, start, tmp_path):
    monkeypatch.setenv("PROMETHEUS_MULTIPROC_DIR", str(tmp_path))
    recipe = pages.example("docs/python/features.md", "Histogram(")
    for worker in [start(recipe + WORK) for _ in range(2)]:
        worker.finish()
    assert sorted(start(recipe + PRINT_COUNTS).finish()) == [
        "jobs acquired: 4",
        "jobs refused AlreadyDone: 2",
        "jobs released OSError: 2",
        "jobs released: 2",
        "order acquired: 6",
        "order released: 6",
        "prices acquired: 2",
        "prices hit: 2",
        "prices miss: 2",
        "prices refused AlreadyDone: 2",
        "prices released: 2",
    ]


@pytest.mark.proof
def test_spans_belong_to_the_request_and_show_failures(manual_libraries, monkeypatch, start):
    monkeypatch.setenv("PYTHONPATH", manual_libraries, prepend=os.pathsep)
    program = pages.recipe("tracing.py") + TRACE.format(work=WORK)
    spans = [json.loads(line) for line in start(program).finish()]
    assert [span[1:] for span in spans if span[0].startswith("jobs/")] == [
        ["redlatch acquired", None],
        ["redlatch released", "OSError"],
        ["redlatch acquired", None],
        ["redlatch released", None],
        ["redlatch refused", None],
    ]
    assert {"redlatch hit", "redlatch miss"} <= {kind for _, kind, _ in spans}
