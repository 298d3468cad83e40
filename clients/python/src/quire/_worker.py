"""The two ways to work on a queue: a loop, and a pool of handlers.

Neither claims a job before it can start. Every claim uses up an attempt, so prefetching would let one job that crashes
the process turn the jobs behind it into dead letters.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ._connection import Connection
from ._errors import QuireError, Reject, invalid, log
from ._jobs import AsyncJob
from ._loops import Source, cancel_and_wait
from ._transaction import SETUP_ERRORS

Claim = Callable[[int], Coroutine[Any, Any, list[AsyncJob]]]
"""Waits for up to a number of jobs, whose leases are extended until they are settled."""

MAX_CONCURRENCY = 1000
_MAX_RETRY_DELAY = 60
_MAX_REASON_LENGTH = 250


class HandlerMisuseError(TypeError):
    """The handler cannot work on any job, so the pool stops instead of using up the attempts of all of them."""


def _doubled(first: float, times: int) -> float:
    return min(first * 2.0 ** min(times, 16), _MAX_RETRY_DELAY)


class JobSource(Source[AsyncJob]):
    """Acknowledges a job when the loop asks for the next one, and returns it to the queue if the loop ends first."""

    finishes_batch = True

    def __init__(self, connection: Connection, claim: Claim) -> None:
        super().__init__(connection)
        self._claim = claim
        self._job: AsyncJob | None = None
        self._delivered = self._finished = False

    def poll(self) -> AsyncJob | None:
        self._finished, self._delivered = self._delivered, True
        return None if self._finished else self._job

    async def _fill(self) -> bool:
        if (job := self._job) is not None and not job.settled:
            self._job = None
            await asyncio.shield(self.connection.spawn(self._ack(job)))  # a finished job stays finished on Ctrl-C
        self._job = next(iter(await self._claim(1)), None)
        self._delivered = self._finished = False
        return True

    async def _ack(self, job: AsyncJob) -> None:
        try:
            await _ack_or_nack(job)
        except QuireError as error:
            # A lost lease or an outage does not end the loop, because the queue delivers the job again.
            if not error.again and error.code != "stale_receipt":
                raise
            log_failure(error, job)

    async def _release(self) -> None:
        if (job := self._job) is None or job.settled:
            return
        if self._finished:
            await self._ack(job)
            return
        # If a job keeps ending the loop, its delay grows until a restarted worker reaches the jobs behind it first.
        try:
            await job.nack(delay=0 if job.attempt == 1 else _doubled(0.1, job.attempt - 2))
        except QuireError as error:
            log_failure(error, job)


def log_failure(error: Exception, job: AsyncJob) -> None:
    details = None if isinstance(error, QuireError | Reject) else error
    log.warning("attempt %d of job %s failed: %r", job.attempt, job.id, error, exc_info=details)


class Pool:
    """Runs a handler on jobs, with limited concurrency."""

    def __init__(
        self,
        claim: Claim,
        handler: Callable[[AsyncJob], Awaitable[object]],
        concurrency: int,
        on_error: Callable[[Exception, AsyncJob], Awaitable[object]],
    ) -> None:
        if not 1 <= concurrency <= MAX_CONCURRENCY:
            raise invalid(f"concurrency must be between 1 and {MAX_CONCURRENCY}, got {concurrency}")
        self._claim, self._handler, self._concurrency, self._on_error = claim, handler, concurrency, on_error
        self._running: set[asyncio.Task[None]] = set()
        self._failures: list[BaseException] = []
        self._failed = asyncio.Event()

    async def run(self, stop: asyncio.Event, may_claim: Callable[[], bool] = lambda: True) -> None:
        """Work until `stop` is set or the task is canceled, and then wait for the running handlers.

        `may_claim` is checked before each claim, for a caller that learns of the stop before it can set the event.
        """
        claims = asyncio.create_task(self._claim_while(lambda: may_claim() and not stop.is_set()))
        signals = [asyncio.create_task(event.wait()) for event in (stop, self._failed)]
        try:
            await asyncio.wait([claims, *signals], return_when=asyncio.FIRST_COMPLETED)
            if claims.done():
                claims.result()
        finally:
            await cancel_and_wait(claims)
            for signal in signals:
                signal.cancel()
            await asyncio.gather(*self._running, return_exceptions=True)  # a second cancellation reaches the handlers
        if self._failures:
            raise self._failures[0]

    async def _claim_while(self, wanted: Callable[[], bool]) -> None:
        while wanted():
            self._running = {task for task in self._running if not task.done()}
            if len(self._running) >= self._concurrency:
                await asyncio.wait(self._running, return_when=asyncio.FIRST_COMPLETED)
                continue
            jobs = await self._claim(self._concurrency - len(self._running))
            self._running.update(asyncio.create_task(self._work(job)) for job in jobs)

    async def _work(self, job: AsyncJob) -> None:
        try:
            for error in await self._handle(job):
                await self._on_error(error, job)
        except Exception as error:
            self._failures.append(error)
            self._failed.set()
        finally:
            job._stop_extending()

    async def _handle(self, job: AsyncJob) -> list[Exception]:
        errors: list[Exception] = []
        try:
            await self._handler(job)
        except asyncio.CancelledError as error:
            if (task := asyncio.current_task()) is not None and task.cancelling():
                raise
            errors.append(RuntimeError(f"the handler awaited something that was canceled: {error!r}"))
        except HandlerMisuseError:
            await job.nack(delay=0)
            raise
        except Exception as error:
            errors.append(error)
        try:
            if not job.settled:
                await (_settle_failed(job, errors[0]) if errors else _ack_or_nack(job))
        except QuireError as error:
            if not errors and job.tx.size > 0 and error.code in SETUP_ERRORS:
                raise
            errors.append(error)
        return errors


async def _ack_or_nack(job: AsyncJob) -> None:
    """Acknowledge a job. If the broker rejects its transaction, nack it with the error as its reason, and raise.

    A failed condition is not an error, because the queue delivers the job again.
    """
    try:
        await job.ack()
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
        reason = f"{type(error).__name__}: {error}"[:_MAX_REASON_LENGTH]
        await job.nack(delay=_doubled(1, job.attempt - 1), reason=reason)
