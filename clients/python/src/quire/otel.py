"""OpenTelemetry integration. It needs the package's extra `otel`."""

from contextlib import AbstractContextManager

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._records import Record
from ._tracing import TracingMiddleware
from ._version import __version__

_propagator = TraceContextTextMapPropagator()


class OpenTelemetry:
    """Pass an instance as the client's option `tracing`."""

    def __init__(self, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("quire", __version__, tracer_provider)

    def inject(self, topic: str) -> dict[str, str]:
        """Record a producer span, and return its context as record headers."""
        span = self._tracer.start_span(f"create {topic}", kind=trace.SpanKind.PRODUCER, attributes=_attributes(topic))
        span.end()
        headers: dict[str, str] = {}
        _propagator.inject(headers, trace.set_span_in_context(span))
        return headers

    def process(self, topic: str, record: Record) -> AbstractContextManager[trace.Span]:
        """Start a consumer span that links to the record's producer span."""
        headers = {name: value.decode("latin-1") for name, value in record.headers.items()}
        producer = trace.get_current_span(_propagator.extract(headers, Context())).get_span_context()
        return self._tracer.start_as_current_span(
            f"process {topic}",
            kind=trace.SpanKind.CONSUMER,
            attributes=_attributes(topic),
            links=[trace.Link(producer)] if producer.is_valid else [],
        )

    def middleware(self) -> TracingMiddleware:
        """Return middleware for a worker of quire.jobs. If its client has `tracing`, this is the first by default."""
        return TracingMiddleware(self)


def _attributes(topic: str) -> dict[str, str]:
    return {"messaging.system": "quire", "messaging.destination.name": topic}
