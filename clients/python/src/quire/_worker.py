"""The two ways to work on a queue: a loop, and a pool of handlers.

Neither claims a job before it can start. Every claim uses up an attempt, so prefetching would let one job that crashes
the process turn the jobs behind it into dead letters.
"""

import contextlib
from collections.abc import Callable, Coroutine
from functools import partial
from itertools import count
from typing import Any

from ._connection import Connection
from ._errors import QuireError, Reject, describe, invalid, log
from ._handlers import HandlerMisuseError
from ._jobs import AsyncJob
from ._leases import Leases
from ._loops import Source
from ._runtime import Signal, Task
from ._supervisor import HandlerTimeoutError, LateCall, ShutdownError, Supervisor
from ._transaction import SETUP_ERRORS
from ._values import duration_text
from ._waiting import Waiter, wait_error
from ._watchdog import HandedOver

Claim = Callable[[int], Coroutine[Any, Any, list[AsyncJob]]]
"""Waits for up to a number of jobs."""

MAX_CONCURRENCY = 1000
_MAX_RETRY_DELAY = 60
_MAX_REASON_LENGTH = 250


def _doubled(first: float, times: int) -> float:
    return min(first * 2.0 ** min(times, 16), _MAX_RETRY_DELAY)


class JobSource(Source[AsyncJob]):
    """Acknowledges a job when the loop asks for the next one, and returns it to the queue if the loop ends first."""

    finishes_batch = reports_reason = True

    def __init__(self, connection: Connection, claim: Claim, new_leases: Callable[[], Leases]) -> None:
        super().__init__(connection)
        self._claim, self._new_leases, self._waiter = claim, new_leases, Waiter(connection, self.ending)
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
        if self._job is not None:
            self._job._start_extending(leases := self._new_leases())
            leases.close_when_empty()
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
        self._running: set[str] = set()  # receipts
        self._tasks: set[Task[None]] = set()
        self._job_ended = Signal()

    async def run(self, new_leases: Callable[[], Leases]) -> None:
        """Work until the supervisor stops, and then wait for the running handlers."""
        with contextlib.closing(new_leases()) as leases, self._supervisor.watching():
            claims = self._runtime.spawn(self._claim_until_stop(leases))
            try:
                await self._runtime.wait(claims.finished, self._supervisor.stopping)
                await self._runtime.cancel_and_wait(claims)
                if claims.error is not None and not claims.canceled:
                    self._supervisor.fail(claims.error)
                await self._wait_for_fewer_than(1)
            finally:
                for task in (claims, *self._tasks.copy()):
                    task.cancel()

    async def _wait_for_fewer_than(self, jobs: int) -> None:
        while True:
            self._job_ended = ended = Signal()
            if len(self._running) < jobs:
                return
            await self._runtime.wait(ended)

    async def _claim_until_stop(self, leases: Leases) -> None:
        while True:
            await self._wait_for_fewer_than(self._concurrency)
            if self._supervisor.should_stop():
                return
            jobs = await self._claim(self._concurrency - len(self._running))
            for job in jobs:  # first, because starting many threads takes a while
                job._start_extending(leases)
            for job in jobs:
                self._start(job)

    def _start(self, job: AsyncJob, late: LateCall | None = None) -> None:
        """Start the task of a job, or the one that takes the job over from a late handler."""

        def finished() -> None:
            self._tasks.discard(task)
            if not isinstance(task.error, HandedOver):
                end()

        def end() -> None:
            job._stop_extending()
            self._running.discard(job.receipt)
            self._job_ended.set()

        self._running.add(job.receipt)
        try:
            task = self._supervisor.spawn(self._work(job, late))
        except RuntimeError as error:  # the system allows no more threads
            job._revoke()
            self._supervisor.fail(error)
            end()
            return
        self._tasks.add(task)
        task.finished.subscribe(finished)

    async def _work(self, job: AsyncJob, late: LateCall | None) -> None:
        try:
            errors = await self._handle(job, late)
            job._stop_extending()
            for error in errors:
                await self._supervisor.callback(lambda: self._on_error(error, job))  # noqa: B023 (it is awaited)
        except Exception as error:
            self._supervisor.fail(error)

    async def _handle(self, job: AsyncJob, late: LateCall | None) -> list[Exception]:
        """Run the handler and settle the job. Return the errors to report."""
        failure = await self._call_handler(job, late)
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

    async def _call_handler(self, job: AsyncJob, late: LateCall | None) -> Exception | None:
        """Call the handler until it ends with something other than a wait error."""
        for retry in count(1):
            if retry == 1 and late is not None:
                failure = await late()
            else:
                handler, take_over = partial(self._handler, job), partial(self._start, job)
                failure = await self._supervisor.call(handler, job._revoke, take_over)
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
