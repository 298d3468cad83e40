"""The hooks through which a tracing library sees records."""

import inspect
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, Protocol, TypeVar

from ._records import Record

R = TypeVar("R", bound=Record)


class Tracing(Protocol):
    """Propagates trace context in record headers. quire.otel.OpenTelemetry implements it."""

    def inject(self, topic: str) -> dict[str, str]:
        """Return the headers, traceparent and tracestate, for a record that is appended in the current context."""

    def process(self, topic: str, record: Record) -> AbstractContextManager[object]:
        """Return a context manager that is active while a record is processed."""


class TracingMiddleware:
    """Runs each handler of a jobs.Worker or jobs.AsyncWorker in a span."""

    def __init__(self, tracing: Tracing) -> None:
        self._tracing = tracing

    def __call__(self, job: Any, call_next: Callable[[], Any]) -> Any:
        return traced(lambda _: call_next(), self._tracing, job.topic, isinstance(job.lease_lost, threading.Event))(job)


def traced(
    handler: Callable[[R], object], tracing: Tracing | None, topic: str, blocking: bool
) -> Callable[[R], object]:
    """Return a handler that runs in a span."""
    if tracing is None:
        return handler

    def call(record: R) -> object:
        with tracing.process(topic, record):
            return handler(record)

    async def call_async(record: R) -> None:
        with tracing.process(topic, record):
            if inspect.isawaitable(result := handler(record)):
                await result

    return call if blocking else call_async
