"""The two ways to work on a queue: a loop, and a pool of handlers.

Neither claims a job before it can start. Every claim uses up an attempt, so prefetching would let one job that crashes
the process turn the jobs behind it into dead letters.
"""

import contextlib
from collections.abc import Callable, Coroutine
from itertools import count
from typing import Any

from ._connection import Connection
from ._errors import QuireError, Reject, describe, invalid, log
from ._handlers import HandlerMisuseError
from ._jobs import AsyncJob
from ._loops import Source
from ._runtime import Task
from ._supervisor import HandlerTimeoutError, ShutdownError, Supervisor
from ._transaction import SETUP_ERRORS
from ._values import duration_text
from ._waiting import Waiter, wait_error

Claim = Callable[[int], Coroutine[Any, Any, list[AsyncJob]]]
"""Waits for up to a number of jobs, whose leases are extended until they are settled."""

MAX_CONCURRENCY = 1000
_MAX_RETRY_DELAY = 60
_MAX_REASON_LENGTH = 250


def _doubled(first: float, times: int) -> float:
    return min(first * 2.0 ** min(times, 16), _MAX_RETRY_DELAY)


class JobSource(Source[AsyncJob]):
    """Acknowledges a job when the loop asks for the next one, and returns it to the queue if the loop ends first."""

    finishes_batch = reports_reason = True

    def __init__(self, connection: Connection, claim: Claim) -> None:
        super().__init__(connection)
        self._claim, self._waiter = claim, Waiter(connection, self.ending)
        self._job: AsyncJob | None = None
        self._delivered = self._finished = False

    def poll(self) -> AsyncJob | None:
        self._finished, self._delivered = self._delivered, True
        return None if self._finished else self._job

    async def _fill(self) -> bool:
        if (job := self._job) is not None:
            self._job = None
            # It is a task of its own, so that a finished job stays finished on Ctrl-C.
            await self.runtime.join(self.runtime.spawn(self._ack(job), essential=True))
        self._job = next(iter(await self._claim(1)), None)
        self._delivered = self._finished = False
        return True

    async def _ack(self, job: AsyncJob) -> None:
        try:
            if not job.settled:
                await _ack_or_nack(job, self._waiter)
        except QuireError as error:
            # A lost lease or an outage does not end the loop, because the queue delivers the job again.
            if not error.again and error.code != "stale_receipt":
                raise
            log_failure(error, job)
        finally:
            job._stop_extending()

    async def _release(self) -> None:
        if (job := self._job) is None:
            return
        if self._finished or job.settled:
            await self._ack(job)
            return
        try:
            if not self._delivered or wait_error(self.exception) is not None:
                await job.release()
            else:
                # If a job keeps ending the loop, its delay grows until a restarted worker reaches the jobs behind it.
                await job.nack(delay=0 if job.attempt == 1 else _doubled(0.1, job.attempt - 2), reason=self._reason())
        except QuireError as error:
            log_failure(error, job)
        finally:
            job._stop_extending()

    def _reason(self) -> str:
        if self.exception is not None:
            return describe(self.exception)[:_MAX_REASON_LENGTH]
        place = f" at {self.place}" if self.place else ""
        return f"an exception or a break ended the worker's loop{place} before the job was done"[:_MAX_REASON_LENGTH]


def log_failure(error: Exception, job: AsyncJob) -> None:
    details = None if isinstance(error, QuireError | Reject) else error
    log.warning("attempt %d of job %s failed: %s", job.attempt, job.id, describe(error), exc_info=details)


def check_concurrency(concurrency: int) -> None:
    if not 1 <= concurrency <= MAX_CONCURRENCY:
        raise invalid(f"concurrency must be between 1 and {MAX_CONCURRENCY}, got {concurrency}")


class Pool:
    """Runs a handler on jobs, with limited concurrency."""

    def __init__(
        self,
        supervisor: Supervisor,
        claim: Claim,
        handler: Callable[[AsyncJob], object],
        concurrency: int,
        on_error: Callable[[Exception, AsyncJob], object],
    ) -> None:
        self._supervisor, self._runtime = supervisor, supervisor.runtime
        self._claim, self._handler, self._concurrency, self._on_error = claim, handler, concurrency, on_error
        self._running: list[Task[None]] = []

    async def run(self) -> None:
        """Work until the supervisor stops, and then wait for the running handlers."""
        claims = self._runtime.spawn(self._claim_until_stop())
        try:
            await self._runtime.wait(claims.finished, self._supervisor.stopping)
            await self._runtime.cancel_and_wait(claims)
            if claims.error is not None and not claims.canceled:
                self._supervisor.fail(claims.error)
            for task in self._running:
                await self._runtime.wait(task.finished)
        finally:
            for task in (claims, *self._running):
                task.cancel()

    async def _claim_until_stop(self) -> None:
        while not self._supervisor.should_stop():
            self._running = [task for task in self._running if not task.done]
            if len(self._running) >= self._concurrency:
                await self._runtime.wait(*(task.finished for task in self._running))
                continue
            for job in await self._claim(self._concurrency - len(self._running)):
                self._running.append(self._runtime.spawn(self._work(job)))

    async def _work(self, job: AsyncJob) -> None:
        try:
            for error in await self._handle(job):
                await self._supervisor.callback(lambda: self._on_error(error, job))  # noqa: B023 (it is awaited)
        except Exception as error:
            self._supervisor.fail(error)
        finally:
            job._stop_extending()

    async def _handle(self, job: AsyncJob) -> list[Exception]:
        """Run the handler and settle the job. Return the errors to report."""
        failure = await self._call_handler(job)
        if isinstance(failure, HandlerMisuseError):
            await _give_back(job)
            raise failure
        if isinstance(failure, ShutdownError):
            await _give_back(job)
            return []
        errors = [] if failure is None else [failure]
        try:
            if isinstance(failure, HandlerTimeoutError):
                await _nack_timed_out(job, failure)
            elif not job.settled:
                await (_ack_or_nack(job, self._supervisor.waiter) if failure is None else _settle_failed(job, failure))
        except QuireError as error:
            if not errors and job.tx.size > 0 and error.code in SETUP_ERRORS:
                raise
            errors.append(error)
        return errors

    async def _call_handler(self, job: AsyncJob) -> Exception | None:
        """Call the handler until it ends with something other than a wait error."""
        for retry in count(1):
            failure = await self._supervisor.call(lambda: self._handler(job), job._revoke)
            if (cause := wait_error(failure)) is None or not job._reopen():
                return failure
            if not await self._supervisor.waiter.pause(cause, retry, job._lost):
                break
        return ShutdownError()


async def _give_back(job: AsyncJob) -> None:
    """Release a job whose work is unfinished through no fault of its own."""
    try:
        if not job._lost.is_set:
            await job._release()
    except QuireError as error:
        if error.code != "stale_receipt":
            log_failure(error, job)


async def _nack_timed_out(job: AsyncJob, error: HandlerTimeoutError) -> None:
    delay = duration_text("delay", _doubled(1, job.attempt - 1))
    try:
        await job._send(nack=[job.receipt], delay=delay, reason=error.detail)
    except QuireError as failure:
        if not (job.settled and failure.code == "stale_receipt"):  # the handler settled it in time
            raise


async def _ack_or_nack(job: AsyncJob, waiter: Waiter) -> None:
    """Acknowledge a job. If the broker rejects its transaction, nack it with the error as its reason, and raise.

    A failed condition is not an error, because the queue delivers the job again.
    """
    job.settled = job.tx._ended = True
    try:
        if not await waiter.persist(lambda: job._send_ack(retry_refusals=False), job._lost):
            await _give_back(job)
    except QuireError as error:
        if error.code == "condition_failed":
            return
        if job.tx.size > 0 and not error.again and error.code != "stale_receipt":
            with contextlib.suppress(QuireError):  # otherwise the lease expires
                await _settle_failed(job, error)
        raise


async def _settle_failed(job: AsyncJob, error: Exception) -> None:
    if isinstance(error, Reject):
        await job.reject(str(error)[:_MAX_REASON_LENGTH])
    else:
        await job.nack(delay=_doubled(1, job.attempt - 1), reason=describe(error)[:_MAX_REASON_LENGTH])
