"""What the `process` methods of queues and groups share: stopping, and the time limits of handlers."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any, TypedDict

from ._connection import Connection
from ._errors import QuireError, invalid, log
from ._handlers import Handlers, call_blocking
from ._log import Logger
from ._retry import retried_calls
from ._runtime import Signal, Task
from ._values import Duration, readable_duration, seconds
from ._waiting import Waiter, WaitError
from ._watchdog import Watchdog

# How often a threading.Event is checked, in seconds. It offers no way to wait for it together with something else.
_STOP_CHECK_INTERVAL = 0.05
# Python runs signal handlers in the main thread, but does not wake it if the system gave the signal to another thread.
_SIGNAL_CHECK_INTERVAL = 0.25
# Seconds that a canceled handler has to end, before it is abandoned.
_CANCEL_GRACE = 1
# Seconds for returning jobs or leaving a group after the shutdown deadline.
_CLEANUP_TIMEOUT = 2
_MAX_ABANDONED = 100

LateCall = Callable[[], Awaitable[Exception | None]]
"""Waits for a handler that has reached a time limit, and returns what `Supervisor.call` would have."""


class WorkerOptions(TypedDict, total=False):
    """Keyword arguments of the `process` methods of queues and groups."""

    stop: threading.Event | asyncio.Event | None
    """When it is set, no further handler starts, and `process` returns after the running ones."""
    timeout: Duration | None
    """How long one call of the handler may take. Default: no limit."""
    shutdown_timeout: Duration | None
    """How long running handlers may continue after the stop. Default: no limit."""
    on_wait: Callable[[WaitError], object] | None
    """Called before each pause for an error that is not the job's fault. Default: a warning in the log."""
    logger: Logger | None
    """Receives the worker's warnings, and a queue's failures even if there is `on_error`. Default: `quire`."""


class HandlerTimeoutError(QuireError):
    """A handler exceeded its timeout."""


class ShutdownError(Exception):
    """A handler was still running at the shutdown deadline."""


def time_limit(name: str, duration: Duration | None) -> float | None:
    if duration is None:
        return None
    if (value := seconds(name, duration)) == 0:
        raise invalid(f"{name} must be positive", "pass None for no limit")
    return value


class Supervisor:
    """Runs one worker and its handlers."""

    def __init__(
        self,
        connection: Connection,
        handlers: Handlers,
        concurrency: int,
        options: WorkerOptions,
        stopping: Signal | None = None,
    ) -> None:
        if unknown := options.keys() - WorkerOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self.runtime, self._handlers = connection.runtime, handlers
        self._stop, on_wait = options.get("stop"), options.get("on_wait")
        if self._stop is not None and not callable(getattr(self._stop, "is_set", None)):
            raise TypeError(f"stop must be an event, got {type(self._stop).__name__}")
        self._timeout = time_limit("timeout", options.get("timeout"))
        self._shutdown_timeout = time_limit("shutdown_timeout", options.get("shutdown_timeout"))
        self._max_abandoned = _MAX_ABANDONED + concurrency
        self._abandoned: set[Task[None]] = set()
        self._failures: list[BaseException] = []
        self._overdue = Signal()
        self._watchdog = Watchdog(self.runtime, self._timeout, self._overdue)
        self.stopping, self.logger = stopping or Signal(), options.get("logger") or log
        self.has_own_logger = options.get("logger") is not None
        report = None if on_wait is None else lambda error: self.callback(lambda: on_wait(error))
        self.waiter = Waiter(connection, self.stopping, report, self.logger)

    def should_stop(self) -> bool:
        if self._stop is not None and self._stop.is_set():
            self.stopping.set()
        return self.stopping.is_set

    def fail(self, error: BaseException) -> None:
        """Stop the worker, and make `run` raise the error."""
        self._failures.append(error)
        self.stopping.set()

    async def run(self, worker: Coroutine[Any, Any, None]) -> None:
        """Run a worker that ends after `stopping` is set. Ctrl-C or a cancellation also stops it."""
        task = self.runtime.spawn(worker)
        try:
            await self._wait_for_stop(task)
        finally:
            await self._drain(task)
        if self._failures:
            raise self._failures[0]
        if task.done and not task.canceled:
            task.result()

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task[None]:
        """Start a task where handlers run. In the blocking API, its handlers and callbacks need no further thread."""
        return self._handlers.spawn(work)

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Enforce the time limits of the calls that have `take_over`, for the duration of a block."""
        task = self.runtime.spawn(self._watchdog.run()) if self.runtime.blocking else None
        try:
            yield
        finally:
            if task is not None:
                task.cancel()

    async def call(
        self,
        handler: Callable[[], object],
        revoke: Callable[[], object],
        take_over: Callable[[LateCall], object] | None = None,
    ) -> Exception | None:
        """Call a handler and return its exception, which is HandlerTimeoutError or ShutdownError if it took too long.

        In those cases `revoke` is called first. It must make all that the handler still does ineffective.

        With `take_over`, a blocking handler runs in the caller's thread. If it is late, `take_over` must start a task
        that continues the caller's work, and the caller gets HandedOver when the handler ends.
        """
        retried: set[Signal] = set()

        def tracked() -> object:
            retried_calls.set(retried)
            return handler()

        if take_over is None or not self._handlers.owns_thread():
            return await self._supervise(self._handlers.start(tracked), retried, revoke, self._timeout)
        task = Task[None](lambda: None)
        with self._watchdog.watch(lambda: take_over(lambda: self._supervise(task, retried, revoke, 0)), revoke):
            task.complete(lambda: call_blocking(tracked))
            retried_calls.set(None)
        await self.runtime.sleep(0)  # a task that was canceled or forked meanwhile ends here
        return _as_exception(task.error)

    async def _supervise(
        self, task: Task[None], retried: set[Signal], revoke: Callable[[], object], time_left: float | None
    ) -> Exception | None:
        try:
            await self._wait_for_handler(task, retried, time_left)
        finally:
            if late := not task.done:
                revoke()
                task.cancel()
        if not late:
            return _as_exception(task.error)
        overdue = self._overdue.is_set
        if not await self.runtime.wait(task.finished, timeout=_CANCEL_GRACE):
            self._abandon(task)
        if overdue:
            return ShutdownError()
        return HandlerTimeoutError("timeout", f"the handler timed out after {readable_duration(self._timeout or 0)}")

    async def callback(self, function: Callable[[], object]) -> None:
        """Call one of the program's callbacks where its handlers run."""
        if self._handlers.owns_thread():
            call_blocking(function)
            return
        task = self._handlers.start(function)
        try:
            await self.runtime.join(task)
        finally:
            task.cancel()

    async def _wait_for_handler(self, task: Task[None], retried: set[Signal], time_left: float | None) -> None:
        ends = task.finished, self._overdue
        if await self.runtime.wait(*ends, timeout=time_left) or not (calls := retried.copy()):
            return
        # The handler is held up by a quota or an outage, which must not use an attempt. It gets more time, once.
        for ended in calls:
            await self.runtime.wait(ended, *ends)
        await self.runtime.wait(*ends, timeout=self._timeout)

    async def _wait_for_stop(self, worker: Task[None]) -> None:
        if isinstance(self._stop, asyncio.Event) and not self.runtime.blocking:
            event = self.runtime.spawn(self._stop.wait())
            try:
                ends = worker.finished, self.stopping, event.finished
                while not await self.runtime.wait(*ends, timeout=_SIGNAL_CHECK_INTERVAL):
                    pass
            finally:
                event.cancel()
            if event.done:
                event.result()
            return
        interval = _SIGNAL_CHECK_INTERVAL if self._stop is None else _STOP_CHECK_INTERVAL
        while not (self.should_stop() or worker.done):
            await self.runtime.wait(worker.finished, self.stopping, timeout=interval)

    async def _drain(self, worker: Task[None]) -> None:
        try:
            self.stopping.set()
            if not await self.runtime.wait(worker.finished, timeout=self._shutdown_timeout):
                self._overdue.set()
                await self.runtime.wait(worker.finished, timeout=_CANCEL_GRACE + _CLEANUP_TIMEOUT)
        finally:  # also after a second Ctrl-C
            worker.cancel()
            self._handlers.close()

    def _abandon(self, task: Task[None]) -> None:
        self._abandoned.add(task)
        task.finished.subscribe(lambda: self._abandoned.discard(task))
        if (hung := len(self._abandoned)) > self._max_abandoned:
            hint = "restart the program, and give the calls in its handler timeouts of their own"
            self.fail(QuireError("limit_reached", f"{hung} handlers are still running after their timeout", hint))


def _as_exception(error: BaseException | None) -> Exception | None:
    if error is None or isinstance(error, Exception):
        return error
    wrapped = RuntimeError(f"the handler raised {error!r}")
    wrapped.__cause__ = error
    return wrapped
