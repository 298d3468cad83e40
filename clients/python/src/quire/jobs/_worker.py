"""Workers that run the handlers of several kinds of jobs."""

import asyncio
import contextlib
import inspect
import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypedDict, TypeVar, Unpack, cast

from .. import _jobs
from .._blocking import Quire
from .._client import AsyncQuire
from .._connection import Connection
from .._errors import invalid, log
from .._handlers import HandlerMisuseError, Handlers, HandlerTasks, HandlerThreads, call_blocking
from .._log import Logger, log_failure
from .._queue import AsyncQueue
from .._runtime import Signal, Task, subscribed
from .._signals import stop_on_signals
from .._supervisor import Supervisor, WorkerOptions, time_limit
from .._tracing import TracingMiddleware
from .._values import Duration
from .._waiting import WaitError
from .._worker import check_concurrency
from ._definition import AsyncJob, Definition, Job

T = TypeVar("T")
R = TypeVar("R")
A = TypeVar("A", bound=Awaitable[object])
J = TypeVar("J", Job[Any], AsyncJob[Any])

Middleware = Callable[[Job[Any], Callable[[], None]], object]
"""Wraps the handlers of a Worker. Its second argument runs the next middleware or the handler."""
AsyncMiddleware = Callable[[AsyncJob[Any], Callable[[], Awaitable[None]]], Awaitable[object]]
"""Wraps the handlers of an AsyncWorker."""

_MISUSE = "a Worker cannot run a coroutine function; use AsyncWorker"


class HandlerOptions(TypedDict, total=False):
    """Keyword arguments of `handle`."""

    concurrency: int
    """How many jobs of this kind run at once. Default: 1."""
    timeout: Duration | None
    """How long one call of the handler and its middleware may take. Default: no limit."""
    lease: Duration
    """How long a crash delays a job. Default: 30 seconds."""


@dataclass
class _Entry:
    definition: Definition[Any]
    handler: Callable[[Any], object]
    queue: AsyncQueue
    options: HandlerOptions


class _QueueLogger(logging.LoggerAdapter[Any]):
    """Starts each line with the topic and the queue, which are also attributes of the log record."""

    def __init__(self, logger: Logger, definition: Definition[Any]) -> None:
        super().__init__(logger, {"topic": definition.topic, "queue": definition.queue})
        self._prefix = f"{definition.topic}/{definition.queue}: ".replace("%", "%%")

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        return super().process(self._prefix + msg, kwargs)


class _BaseWorker(ABC, Generic[J]):
    def __init__(
        self,
        connection: Connection,
        middleware: Sequence[Callable[[J, Any], object]],
        logger: Logger | None,
        on_error: Callable[[Exception, J], object] | None,
        on_wait: Callable[[WaitError], object] | None,
        shutdown_timeout: Duration | None,
        consumer: str | None,
    ) -> None:
        self._connection, self._consumer, self._logger = connection, consumer, logger or log
        self._on_error: Callable[[Exception, J], object] | None = on_error
        self._middleware: list[Callable[[J, Any], object]] = list(middleware)
        if connection.tracing is not None and not any(isinstance(m, TracingMiddleware) for m in self._middleware):
            self._middleware.insert(0, TracingMiddleware(connection.tracing))
        time_limit("shutdown_timeout", shutdown_timeout)
        self._options = WorkerOptions(shutdown_timeout=shutdown_timeout, on_wait=on_wait)
        self._entries: dict[tuple[str, str], _Entry] = {}
        self._running: set[Signal] = set()

    @abstractmethod
    def _new_handlers(self) -> Handlers: ...

    @abstractmethod
    def _call(self, entry: _Entry, job: _jobs.AsyncJob) -> object:
        """Decode a job, and run the middleware and the handler."""

    @abstractmethod
    def _report(self, logger: Logger, error: Exception, job: _jobs.AsyncJob) -> object:
        """Call the hook. Its own failure is only logged."""

    def _add(self, definition: Definition[Any], handler: Callable[[Any], object], options: HandlerOptions) -> None:
        if unknown := options.keys() - HandlerOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        if not isinstance(definition, Definition):
            raise TypeError(f"handle needs the result of jobs.define, got {definition!r}")
        check_concurrency(options.get("concurrency", 1))
        time_limit("timeout", options.get("timeout"))
        topic, name = definition.topic, definition.queue
        if self._running:
            raise invalid("the worker is already running", "add all handlers before calling run")
        if (topic, name) in self._entries:
            raise invalid(f"queue {name} of topic {topic} already has a handler", "give each kind of job its own topic")
        new_job = partial(AsyncJob, definition)
        queue = AsyncQueue(self._connection, topic, name, options.get("lease", 30), self._consumer, new_job)
        self._entries[topic, name] = _Entry(definition, handler, queue, options)

    async def _run(self, stop: threading.Event | asyncio.Event | None, signals: bool = False) -> None:
        if not self._entries:
            raise invalid("the worker has no handlers", "add one with @worker.handle(definition)")
        supervisor = Supervisor(self._connection, self._new_handlers(), 1, {"stop": stop})
        supervisor.should_stop()
        self._running.add(supervisor.stopping)
        try:
            with stop_on_signals(supervisor.stopping) if signals else contextlib.nullcontext():
                await supervisor.run(self._run_queues(supervisor.stopping, stop))
        finally:
            self._running.discard(supervisor.stopping)

    async def _run_queues(self, stopping: Signal, stop: threading.Event | asyncio.Event | None) -> None:
        """The queues share one flag, so they have one shutdown deadline, and a failure of one stops all."""
        runtime = self._connection.runtime
        tasks: list[Task[None]] = []
        try:
            for entry in self._entries.values():
                logger = _QueueLogger(self._logger, entry.definition)
                options = self._options | {"stop": stop, "logger": logger, "timeout": entry.options.get("timeout")}
                call, report = partial(self._call, entry), partial(self._report, logger)
                concurrency = entry.options.get("concurrency", 1)
                work = entry.queue._process(
                    self._new_handlers(), call, concurrency, report, options, stopping, reports_first=True
                )
                tasks.append(runtime.spawn(work))
            for task in tasks:
                await runtime.wait(task.finished)
        finally:  # after a second Ctrl-C
            for task in tasks:
                task.cancel()
        for task in tasks:
            task.result()


def _decode(job: _jobs.AsyncJob) -> AsyncJob[Any]:
    """Decode for each call, because a handler that is called again after a wait may have changed its arguments."""
    typed = cast(AsyncJob[Any], job)
    typed.args = typed._definition.decode(job.value)
    return typed


class Worker(_BaseWorker[Job[Any]]):
    """Runs handlers in threads, by the rules of `Queue.process`.

    The first `middleware` is the outermost. Each failure is logged to `logger` and then passed to `on_error`.
    `shutdown_timeout` is how long the handlers of all queues may continue after the stop. `consumer` names the worker
    in the console.
    """

    def __init__(
        self,
        client: Quire,
        *,
        middleware: Sequence[Middleware] = (),
        logger: Logger | None = None,
        on_error: Callable[[Exception, Job[Any]], object] | None = None,
        on_wait: Callable[[WaitError], object] | None = None,
        shutdown_timeout: Duration | None = None,
        consumer: str | None = None,
    ) -> None:
        if not isinstance(client, Quire):
            raise TypeError(f"a Worker needs a Quire, got {type(client).__name__}; for AsyncQuire use AsyncWorker")
        if any(inspect.iscoroutinefunction(function) for function in (*middleware, on_error)):
            raise TypeError(_MISUSE)
        super().__init__(client._inner._connection, middleware, logger, on_error, on_wait, shutdown_timeout, consumer)
        self._runtime = client._runtime

    def handle(
        self, definition: Definition[T], **options: Unpack[HandlerOptions]
    ) -> Callable[[Callable[[Job[T]], R]], Callable[[Job[T]], R]]:
        """Return a decorator that makes a function the handler of a kind of job, and leaves it unchanged."""

        def add(handler: Callable[[Job[T]], R]) -> Callable[[Job[T]], R]:
            if inspect.iscoroutinefunction(handler):
                raise TypeError(_MISUSE)
            self._add(definition, handler, options)
            return handler

        return add

    def run(self, stop: threading.Event | None = None) -> None:
        """Work until `stop` is set or, in the main thread, SIGTERM or SIGINT arrives. Then wait for running handlers.

        If one queue cannot go on, for example because a topic is missing, all stop and its error is raised.
        """
        self._runtime.run(self._run(stop, signals=True))

    def _new_handlers(self) -> Handlers:
        return HandlerThreads(self._runtime)

    def _call(self, entry: _Entry, job: _jobs.AsyncJob) -> None:
        typed = Job(self._runtime, _decode(job))

        def step(n: int) -> None:
            if n == len(self._middleware):
                call_blocking(lambda: entry.handler(typed))
            else:
                call_blocking(lambda: self._middleware[n](typed, lambda: step(n + 1)))

        step(0)

    def _report(self, logger: Logger, error: Exception, job: _jobs.AsyncJob) -> None:
        try:
            if self._on_error is not None:
                self._on_error(error, Job(self._runtime, cast(AsyncJob[Any], job)))
        except Exception as failure:
            log_failure(logger, failure, job.id, job.attempt, "on_error for attempt")


class AsyncWorker(_BaseWorker[AsyncJob[Any]]):
    """Runs handlers in asyncio tasks, and has the options of Worker. A handler is canceled if its lease is lost."""

    def __init__(
        self,
        client: AsyncQuire,
        *,
        middleware: Sequence[AsyncMiddleware] = (),
        logger: Logger | None = None,
        on_error: Callable[[Exception, AsyncJob[Any]], object] | None = None,
        on_wait: Callable[[WaitError], object] | None = None,
        shutdown_timeout: Duration | None = None,
        consumer: str | None = None,
    ) -> None:
        if not isinstance(client, AsyncQuire):
            raise TypeError(f"an AsyncWorker needs an AsyncQuire, got {type(client).__name__}; for Quire use Worker")
        super().__init__(client._connection, middleware, logger, on_error, on_wait, shutdown_timeout, consumer)

    def handle(
        self, definition: Definition[T], **options: Unpack[HandlerOptions]
    ) -> Callable[[Callable[[AsyncJob[T]], A]], Callable[[AsyncJob[T]], A]]:
        """Return a decorator that makes a coroutine function the handler of a kind of job, and leaves it unchanged."""

        def add(handler: Callable[[AsyncJob[T]], A]) -> Callable[[AsyncJob[T]], A]:
            self._add(definition, handler, options)
            return handler

        return add

    async def run(self, stop: asyncio.Event | threading.Event | None = None) -> None:
        """Work like `Worker.run`. Canceling the task also stops the worker and waits for its running handlers."""
        await self._run(stop, signals=True)

    def _new_handlers(self) -> Handlers:
        return HandlerTasks(self._connection.runtime)

    async def _call(self, entry: _Entry, job: _jobs.AsyncJob) -> None:
        typed, task = _decode(job), cast(asyncio.Task[None], asyncio.current_task())
        if job._lost.is_set:
            return
        canceled = False

        def cancel() -> None:
            nonlocal canceled
            if not canceled and not job.settled and not job._revoked:
                canceled = task.cancel()

        try:
            with subscribed([job._lost], cancel):
                await self._step(entry, typed, 0)
        except asyncio.CancelledError:
            if not canceled or task.uncancel() > 0:
                raise

    async def _step(self, entry: _Entry, job: AsyncJob[Any], n: int) -> None:
        if n == len(self._middleware):
            await _finish(entry.handler(job))
            return
        steps = []

        def call_next() -> Awaitable[None]:
            steps.append(self._step(entry, job, n + 1))
            return steps[-1]

        await _finish(self._middleware[n](job, call_next))
        for step in steps:
            if inspect.getcoroutinestate(step) == inspect.CORO_CREATED:  # the job would be acknowledged unhandled
                step.close()
                raise HandlerMisuseError("a middleware called the next step without await")

    async def _report(self, logger: Logger, error: Exception, job: _jobs.AsyncJob) -> None:
        try:
            if self._on_error is not None:
                await _finish(self._on_error(error, cast(AsyncJob[Any], job)))
        except Exception as failure:
            log_failure(logger, failure, job.id, job.attempt, "on_error for attempt")


async def _finish(result: object) -> None:
    if inspect.isawaitable(result):
        await result
