"""Runs a handler on one job, without a broker.

    outcome = run_handler(mails, send, Mail("ada"))
    assert outcome.verdict == "ack"
    assert outcome.enqueued(receipts) == [Receipt("ada")]

A real worker runs the handler, and only its requests are intercepted. Nothing checks the effects against topics or
conditions; for that, use a broker from quire.testing.
"""

import json
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Literal, TypedDict, TypeVar, Unpack

import httpx

from .._aioruntime import AsyncioRuntime
from .._blocking import Quire
from .._client import AsyncQuire
from .._connection import Connection
from .._newrecord import record_fields
from .._records import from_wire
from .._request import Request
from .._runtime import Runtime
from .._threadruntime import ThreadRuntime
from .._values import Bytes, Duration, seconds
from ._definition import AsyncJob, Definition, Job
from ._worker import AsyncMiddleware, AsyncWorker, Middleware, Worker

__all__ = ["Delivery", "Outcome", "run_async_handler", "run_handler"]

T = TypeVar("T")

_Verdict = Literal["ack", "nack", "reject", "snooze", "release"]
_VERDICTS: tuple[_Verdict, ...] = ("ack", "nack", "reject", "snooze", "release")


class Delivery(TypedDict, total=False):
    """Describes the job that a handler gets."""

    key: Bytes
    headers: Mapping[str, Bytes]
    attempt: int
    """Default: 1."""
    max_attempts: int
    """Default: no limit. The job has `last_attempt` if its attempt is this one."""
    timeout: Duration


@dataclass(frozen=True)
class Outcome:
    """What a worker told the queue about a job."""

    verdict: _Verdict
    """A nack is retried, a reject is a dead letter, and a release follows RetryLater."""
    error: Exception | None
    """The exception that failed the attempt."""
    reason: str
    delay: timedelta | None
    """The delay that the handler named in `snooze` or `nack`."""
    effects: list[dict[str, Any]]
    """What would be committed, from `tx` or `failure_tx`, in the form of the HTTP API."""

    def enqueued(self, definition: Definition[T]) -> list[T]:
        """Return the arguments of the jobs of one kind among the effects."""
        appends = (effect for effect in self.effects if effect.get("append") == definition.topic)
        return [definition.decode(from_wire(effect["value"])) for effect in appends]


class _OneJob(Connection):
    """Answers a worker's first claim with a job, and records its verdict. It opens no connection."""

    def __init__(self, runtime: Runtime, value: bytes, delivery: Delivery) -> None:
        if unknown := delivery.keys() - Delivery.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        super().__init__(runtime, "http://broker.invalid", {})
        now, attempt, limit = datetime.now(UTC).isoformat(), delivery.get("attempt", 1), delivery.get("max_attempts")
        record = record_fields(value, {"key": delivery.get("key"), "headers": delivery.get("headers")}, "", None)
        attempts = {"attempt": attempt, "max_attempts": limit, "last_attempt": bool(limit and attempt >= limit)}
        self._jobs = [{**record, **attempts, "id": "test", "receipt": "test", "time": now, "append_time": now}]
        self._sent: list[dict[str, Any]] = []
        self._errors: list[Exception] = []
        self.stop = threading.Event()

    async def call(self, request: Request | Callable[[], Request], parse: Callable[[httpx.Response], T]) -> T:
        request = request() if callable(request) else request
        lines: list[dict[str, Any]] = [{"repeated": False}]
        if request.until is not None:  # a claim
            lines, self._jobs = self._jobs, []
            if not lines:
                await self.runtime.wait(request.until)
        elif (body := json.loads(request.body or "{}")).keys() & _VERDICTS:
            self._sent.append(body)
            self.stop.set()
        return parse(httpx.Response(200, content="".join(json.dumps(line) + "\n" for line in lines)))

    def on_error(self, error: Exception, job: object) -> None:
        self._errors.append(error)

    def on_wait(self, error: Exception) -> None:
        self._errors.append(error)
        self.stop.set()

    def outcome(self) -> Outcome:
        body = self._sent[0]
        delay = timedelta(seconds=seconds("delay", body["delay"])) if "delay" in body else None
        verdict, error = next(name for name in _VERDICTS if name in body), next(iter(self._errors), None)
        return Outcome(verdict, error, body.get("reason", ""), delay, body.get("effects", []))


def run_handler(
    definition: Definition[T],
    handler: Callable[[Job[T]], object],
    args: T,
    *,
    middleware: Sequence[Middleware] = (),
    **delivery: Unpack[Delivery],
) -> Outcome:
    """Run the handler of a Worker on one job, in another thread, and return the outcome. No delay is waited for."""
    broker = _OneJob(ThreadRuntime(), definition.encode(args), delivery)
    with Quire._on(broker) as client:
        worker = Worker(client, middleware=middleware, on_error=broker.on_error, on_wait=broker.on_wait)
        worker.handle(definition, timeout=delivery.get("timeout"))(handler)
        client._runtime.run(worker._run(broker.stop))
    return broker.outcome()


async def run_async_handler(
    definition: Definition[T],
    handler: Callable[[AsyncJob[T]], Awaitable[object]],
    args: T,
    *,
    middleware: Sequence[AsyncMiddleware] = (),
    **delivery: Unpack[Delivery],
) -> Outcome:
    """Run the handler of an AsyncWorker on one job, and return the outcome."""
    broker = _OneJob(AsyncioRuntime(), definition.encode(args), delivery)
    async with AsyncQuire._on(broker) as client:
        worker = AsyncWorker(client, middleware=middleware, on_error=broker.on_error, on_wait=broker.on_wait)
        worker.handle(definition, timeout=delivery.get("timeout"))(handler)
        await worker._run(broker.stop)
    return broker.outcome()
