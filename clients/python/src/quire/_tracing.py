"""The hooks through which a tracing library sees records."""

from contextlib import AbstractContextManager
from typing import Protocol

from ._records import Record


class Tracing(Protocol):
    """Propagates trace context in record headers. quire.otel.OpenTelemetry implements it."""

    def inject(self, topic: str) -> dict[str, str]:
        """Return the headers, traceparent and tracestate, for a record that is appended in the current context."""

    def process(self, topic: str, record: Record) -> AbstractContextManager[object]:
        """Return a context manager that is active while a record is processed."""
