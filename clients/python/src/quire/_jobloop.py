"""A loop over the jobs of a queue."""

from ._claims import Claimer, WorkerClaims
from ._errors import QuireError, describe, log
from ._jobs import AsyncJob, Verdict
from ._leases import Leases
from ._log import log_failure
from ._loops import Source
from ._runtime import Task
from ._verdicts import conclude, doubled, give_back
from ._waiting import Waiter, wait_error


class JobSource(Source[AsyncJob]):
    """Acknowledges a job when the loop asks for the next one, and returns it to the queue if the loop ends first."""

    finishes_batch = reports_reason = True

    def __init__(self, claimer: Claimer) -> None:
        super().__init__(claimer.connection)
        self._path, self._claims, self._waiter = (
            claimer.path,
            WorkerClaims(claimer),
            Waiter(self.connection, self.ending),
        )
        self._claiming: Task[list[AsyncJob]] | None = None
        self._job: AsyncJob | None = None
        self._delivered = self._finished = False

    def poll(self) -> AsyncJob | None:
        self._finished, self._delivered = self._delivered, True
        return None if self._finished else self._job

    async def _fill(self) -> bool:
        # Both requests are tasks of their own, so that neither `stop` nor Ctrl-C cancels them.
        if (job := self._job) is not None:
            self._job = None
            await self.runtime.join(self.runtime.spawn(self._ack(job), essential=True))
        self._claiming = self.runtime.spawn(self._claims.next(1))
        jobs = await self.runtime.join(self._claiming)
        self._job = jobs[0] if jobs else None
        self._claiming, self._delivered, self._finished = None, False, False
        if self._job is not None:
            self._job._start_extending(leases := Leases(self.connection, self._path))
            leases.close_when_empty()
        return True

    async def _ack(self, job: AsyncJob) -> None:
        try:
            await job._send_forgotten()
            if job._setup_error is not None:
                await give_back([job], log)
                raise job._setup_error
            if not job.settled:
                await conclude(job, Verdict("ack"), self._waiter)
        except QuireError as error:
            # A lost lease or an outage does not end the loop, because the queue delivers the job again.
            if not error.again and error.code != "stale_receipt":
                raise
            log_failure(log, error, job.id, job.attempt)
        finally:
            job._stop_extending()

    async def _release(self) -> None:
        if (claiming := self._claiming) is not None:
            await self._claims.end(claiming)
            await give_back(claiming.result() if claiming.error is None else [], log)
        if (job := self._job) is None:
            return
        if self._finished or job.settled or (self.exception is None and job._forgotten()):
            await self._ack(job)
            return
        try:
            job._close()
            if not self._delivered or job._setup_error is not None or wait_error(self.exception) is not None:
                await give_back([job], log)
            else:
                # If a job keeps ending the loop, its delay grows until a restarted worker reaches the jobs behind it.
                delay = None if job.attempt == 1 else doubled(0.1, job.attempt - 2)
                await conclude(job, Verdict("nack", default_delay=delay, reason=self._reason()), self._waiter)
        except QuireError as error:
            log_failure(log, error, job.id, job.attempt)
        finally:
            job._stop_extending()

    def _reason(self) -> str:
        if self.exception is not None:
            return describe(self.exception)
        place = f" at {self.place}" if self.place else ""
        return f"an exception or a break ended the worker's loop{place} before the job was done"
