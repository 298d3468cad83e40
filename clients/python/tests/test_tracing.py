import threading

import httpx
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from quire import Quire, Reject
from quire.otel import OpenTelemetry


@pytest.fixture
def traced(broker):
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    with Quire(broker.url, tracing=OpenTelemetry(provider)) as client:
        yield client, provider.get_tracer("test"), exporter


def process_one(queue, error=None):
    stop = threading.Event()

    def handle(_):
        stop.set()
        if error:
            raise error

    queue.process(handle, stop=stop)


def test_consumer_links_to_producer_after_delay_and_redrive(traced, topic):
    client, tracer, exporter = traced
    with tracer.start_as_current_span("request"):
        client.topic(topic.name).append("a", delay=0.05)
    queue = client.topic(topic.name).queue("q")
    process_one(queue, Reject("bad"))
    queue.redrive([dead.id for dead in queue.dead_letters()])
    process_one(queue)
    created, request, *processed = exporter.get_finished_spans()
    assert created.parent.span_id == request.context.span_id
    assert [span.links[0].context.span_id for span in processed] == [created.context.span_id] * 2


def test_consumer_links_to_http_request(traced, broker, topic):
    client, _, exporter = traced
    headers = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01", "tracestate": "shop=7"}
    httpx.post(f"{broker.url}/v1/topics/{topic.name}/records", content="a", headers=headers).raise_for_status()
    process_one(client.topic(topic.name).queue("q"))
    [span] = exporter.get_finished_spans()
    assert (span.links[0].context.span_id, span.links[0].context.trace_state["shop"]) == (int("2" * 16, 16), "7")
