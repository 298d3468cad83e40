import asyncio
import threading

import httpx
import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from quire import AsyncQuire, Quire, Reject, jobs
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


@pytest.mark.parametrize("blocking", [True, False])
@pytest.mark.parametrize("listed", [True, False])
def test_typed_worker_has_one_span_at_its_place_among_middleware(broker, topic, blocking, listed):
    exporter, provider, stop, in_span = InMemorySpanExporter(), TracerProvider(), threading.Event(), []
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracing, definition = OpenTelemetry(provider), jobs.define(dict, topic=topic.name, queue="q")

    def note(job, call_next=stop.set):
        in_span.append(trace.get_current_span().is_recording())
        return call_next()

    client = (Quire if blocking else AsyncQuire)(broker.url, tracing=tracing)
    middleware = [note, tracing.middleware()] if listed else [note]
    worker = (jobs.Worker if blocking else jobs.AsyncWorker)(client, middleware=middleware)
    worker.handle(definition)(note)
    finish = (lambda result: result) if blocking else asyncio.run
    finish(definition.enqueue(client, {}))
    finish(worker.run(stop))
    created, processed = exporter.get_finished_spans()
    assert (in_span, processed.links[0].context.span_id) == ([not listed, True], created.context.span_id)
