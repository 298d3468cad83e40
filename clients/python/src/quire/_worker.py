"""A pool of handlers for the jobs of a queue.

It claims a job only if a handler can start on it at once. Every claim uses up an attempt, so prefetching would let one
job that crashes the process turn the jobs behind it into dead letters.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from itertools import count

from ._acks import Acks
from ._claims import Claimer, WorkerClaims
from ._errors import QuireError, invalid
from ._handlers import HandlerMisuseError
from ._jobs import AsyncJob, Verdict
from ._leases import Leases
from ._log import log_failure
from ._runtime import Signal, Task
from ._supervisor import HandlerTimeoutError, LateCall, ShutdownError, Supervisor
from ._verdicts import conclude, failure_verdict, give_back
from ._waiting import wait_error
from ._watchdog import HandedOver

MAX_CONCURRENCY = 1000


class _LeaseLostError(QuireError):
    """A handler's work was not acknowledged. The loss of its lease is already in the log."""


def check_concurrency(concurrency: int) -> None:
    if not 1 <= concurrency <= MAX_CONCURRENCY:
        raise invalid(f"concurrency must be between 1 and {MAX_CONCURRENCY}, got {concurrency}")


class Pool:
    """Runs a handler on jobs, with limited concurrency.

    A job that succeeded without effects frees its slot before it is acknowledged, so that the next claim overlaps the
    acknowledgement. Any other job keeps its slot until it is settled, so that the next handler sees its effects.

    With `reports_first`, `on_error` gets a failure before the queue does, and can add to its transaction.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        claimer: Claimer,
        handler: Callable[[AsyncJob], object],
        concurrency: int,
        on_error: Callable[[Exception, AsyncJob], object] | None,
        reports_first: bool = False,
    ) -> None:
        self._reports_first = reports_first
        self._supervisor, self._runtime, self._logger = supervisor, supervisor.runtime, supervisor.logger
        self._claimer, self._handler, self._concurrency, self._on_error = claimer, handler, concurrency, on_error
        self._claims = WorkerClaims(claimer)
        # These three hold receipts: of the unsettled jobs, of those with a slot, and of those for Acks.
        self._held: set[str] = set()
        self._running: dict[str, bool] = {}
        self._succeeded: set[str] = set()
        self._tasks: set[Task[None]] = set()
        self._changed = Signal()

    async def run(self) -> None:
        """Work until the supervisor stops, and then wait for the running handlers."""
        leases = Leases(self._claimer.connection, self._claimer.path, self._logger)
        self._acks = Acks(self._supervisor, self._report, self._let_go)
        with contextlib.closing(leases), contextlib.closing(self._acks), self._supervisor.watching():
            claiming = self._runtime.spawn(self._claim_until_stop(leases))
            try:
                await self._runtime.wait(claiming.finished, self._supervisor.stopping)
                await self._claims.end(claiming)
                if claiming.error is None:
                    await give_back(claiming.result(), self._logger)
                elif not claiming.canceled:
                    self._supervisor.fail(claiming.error)
                await self._wait_until(lambda: not self._held)
            finally:
                claiming.cancel()
                for task in self._tasks.copy():
                    task.cancel()

    async def _wait_until(self, condition: Callable[[], bool], *ends: Signal) -> None:
        while not any(end.is_set for end in ends):
            self._changed = changed = Signal()
            if condition():
                return
            await self._runtime.wait(changed, *ends)

    def _free_slots(self) -> int:
        """While acknowledgements are held up, each slot runs at most one more job."""
        return min(self._concurrency - len(self._running), 2 * self._concurrency - len(self._held))

    async def _claim_until_stop(self, leases: Leases) -> list[AsyncJob]:
        """Return the jobs that arrived after the stop."""
        while True:
            await self._wait_until(lambda: self._free_slots() > 0, self._supervisor.stopping)
            if self._supervisor.should_stop():
                return []
            jobs = await self._claims.next(self._free_slots())
            if self._supervisor.should_stop():
                return jobs
            for job in jobs:  # first, because starting many threads takes a while
                job._start_extending(leases)
                self._held.add(job.receipt)
                self._running[job.receipt] = True
            for job in jobs:
                self._start(job)

    def _start(self, job: AsyncJob, late: LateCall | None = None) -> None:
        """Start the task of a job, or the one that takes the job over from a late handler."""

        def finished() -> None:
            self._tasks.discard(task)
            if not isinstance(task.error, HandedOver):
                self._free_slot(job)

        try:
            task = self._supervisor.spawn(self._work(job, late))
        except RuntimeError as error:  # the system allows no more threads
            job._revoke()
            self._supervisor.fail(error)
            self._free_slot(job)
            return
        self._tasks.add(task)
        task.finished.subscribe(finished)

    def _free_slot(self, job: AsyncJob) -> None:
        if not self._running.pop(job.receipt, False):  # a signal may call its subscriber twice
            return
        if job.receipt in self._succeeded:
            self._acks.add(job)
            self._changed.set()
        else:
            self._let_go(job)

    def _let_go(self, job: AsyncJob) -> None:
        job._stop_extending()
        self._succeeded.discard(job.receipt)
        self._held.discard(job.receipt)
        self._changed.set()

    async def _work(self, job: AsyncJob, late: LateCall | None) -> None:
        try:
            for error in await self._settle(job, await self._call_handler(job, late)):
                await self._report(error, job)
        except Exception as error:
            self._supervisor.fail(error)

    async def _report(self, error: Exception, job: AsyncJob) -> None:
        job._stop_extending()
        if (self._on_error is None or self._supervisor.has_own_logger) and not isinstance(error, _LeaseLostError):
            log_failure(self._logger, error, job.id, job.attempt)
        if (on_error := self._on_error) is not None:
            await self._supervisor.callback(lambda: on_error(error, job))

    async def _report_first(self, error: Exception, job: AsyncJob) -> None:
        """Report a failure while the job is still leased. The hook therefore has a handler's time limit."""
        log_failure(self._logger, error, job.id, job.attempt)
        if self._on_error is not None:
            job._reopen_failure_tx()
            if late := await self._supervisor.call(partial(self._on_error, error, job), job._revoke):
                log_failure(self._logger, late, job.id, job.attempt, "on_error for attempt")

    async def _settle(self, job: AsyncJob, failure: Exception | None) -> list[Exception]:
        """Settle a job according to its handler's outcome. Return the errors to report, or raise one to stop."""
        errors = [] if failure is None or isinstance(failure, ShutdownError) else [failure]
        # A handler that was interrupted may not have finished sending its own verdict.
        settled = job._verdict_delivered if isinstance(failure, HandlerTimeoutError | ShutdownError) else job.settled
        was_settled = job.settled
        job._close()
        if fatal := failure if isinstance(failure, HandlerMisuseError) else job._setup_error:
            await give_back([job], self._logger)
            raise fatal
        if settled:
            return errors
        if isinstance(failure, ShutdownError) or job._lost.is_set:
            await give_back([job], self._logger)
            if failure is None:
                errors.append(_LeaseLostError("stale_receipt", "the job was canceled or its lease was lost"))
        elif failure is None and job.tx.size == 0:
            self._succeeded.add(job.receipt)
        else:
            return await self._conclude(job, failure, was_settled)
        return errors

    async def _conclude(self, job: AsyncJob, failure: Exception | None, was_settled: bool) -> list[Exception]:
        """Send the verdict for a handler's outcome, and return the errors that have yet to be reported."""
        errors: list[Exception] = []
        reported: list[Exception] = []

        async def before_failure(error: Exception) -> None:
            if self._reports_first:
                reported.append(error)
                await self._report_first(error, job)

        if failure is not None:
            errors.append(failure)
            await before_failure(failure)
        try:
            verdict = Verdict("ack") if failure is None else failure_verdict(job, failure)
            await conclude(job, verdict, self._supervisor.waiter, before_failure)
        except QuireError as error:
            if job._setup_error is not None:
                self._supervisor.fail(job._setup_error)
            elif not (was_settled and error.code == "stale_receipt"):
                errors.append(error)
        return [error for error in errors if error not in reported]

    async def _call_handler(self, job: AsyncJob, late: LateCall | None) -> Exception | None:
        """Call the handler until it ends with something other than a wait error."""
        for retry in count(1):
            if retry == 1 and late is not None:
                failure = await late()
            else:
                handler, take_over = partial(self._handler, job), partial(self._start, job)
                failure = await self._supervisor.call(handler, job._revoke, take_over)
            if failure is None:
                try:
                    await job._send_forgotten(self._logger)
                except Exception as error:
                    failure = error
            if (cause := wait_error(failure)) is None or not job._reopen():
                return failure
            if not await self._supervisor.waiter.pause(cause, retry, job._lost):
                break
        return ShutdownError()
