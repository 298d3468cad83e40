"""Work queues."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Unpack

from ._connection import Connection
from ._errors import QuireError
from ._handlers import Handlers, HandlerTasks
from ._jobs import AsyncJob
from ._jobstatus import JobStatus, parse_job_status
from ._leases import Leases, settle
from ._loops import AsyncLoop, Listing
from ._records import DeadLetter, decode_dead_letter
from ._request import (
    POLL_WAIT,
    Request,
    job_path,
    json_body,
    parse_lines,
    parse_object,
    segment,
    topic_path,
    with_query,
)
from ._supervisor import Supervisor, WorkerOptions
from ._tracing import traced
from ._transaction import Transaction, send_commit
from ._values import Duration, duration_text, encode_settings, seconds
from ._worker import JobSource, Pool, check_concurrency, log_failure
from ._workername import default_worker_name

_MAX_IDS_PER_REQUEST = 1000


class AsyncQueue:
    """A work queue. In a loop over it, a job's lease is extended while the body runs.

    The job is acknowledged when the loop asks for the next one, and returned to the queue if the loop ends first.
    """

    def __init__(self, connection: Connection, topic: str, name: str, lease: Duration, consumer: str | None) -> None:
        self._connection, self._topic = connection, topic
        self._path = f"{topic_path(topic)}/queues/{segment(name)}"
        self._lease = seconds("lease", lease) or 30
        self._consumer, self._sends_default_name = consumer, True

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return aiter(self.jobs())

    def jobs(self) -> AsyncLoop[AsyncJob]:
        """Return a loop over jobs, which can also be closed from outside."""
        return AsyncLoop(JobSource(self._connection, self._claim_for_loop, self._new_leases))

    async def process(
        self,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        concurrency: int = 1,
        on_error: Callable[[Exception, AsyncJob], object] = log_failure,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Run a handler on each job until `stop` is set or the task is canceled, then wait for running handlers.

        Returning acknowledges the job. An exception or the timeout retries it after a delay that doubles from one
        second to a minute, and Reject makes it a dead letter. After RetryLater, a quota or an outage, the worker keeps
        the job and tries again. Leases are extended while handlers run.
        """
        await self._process(HandlerTasks(self._connection.runtime), handler, concurrency, on_error, options)

    async def _process(
        self,
        handlers: Handlers,
        handler: Callable[[AsyncJob], object],
        concurrency: int,
        on_error: Callable[[Exception, AsyncJob], object],
        options: WorkerOptions,
    ) -> None:
        check_concurrency(concurrency)
        connection = self._connection
        supervisor = Supervisor(connection, handlers, concurrency, options)
        handler = traced(handler, connection.tracing, self._topic, connection.runtime.blocking)
        pool = Pool(supervisor, self._claim_for_loop, handler, concurrency, on_error)
        await supervisor.run(pool.run(self._new_leases))

    async def claim(self, max_jobs: int = 1, wait: Duration = 0) -> list[AsyncJob]:
        """Claim jobs, waiting for the first. The caller must extend and settle them."""
        return await self._claim(max_jobs, seconds("wait", wait), long_running=False)

    async def settle(
        self,
        *,
        ack: Iterable[str] = (),
        nack: Iterable[str] = (),
        reject: Iterable[str] = (),
        extend: Iterable[str] = (),
        release: Iterable[str] = (),
        snooze: Iterable[str] = (),
        delay: Duration | None = None,
        lease: Duration | None = None,
        reason: str | None = None,
    ) -> None:
        """Settle or extend jobs by receipt. If some leases have ended, it applies the rest and raises stale_receipt."""
        receipts = {"ack": ack, "nack": nack, "reject": reject, "extend": extend, "release": release, "snooze": snooze}
        verdicts: dict[str, object] = {name: list(items) or None for name, items in receipts.items()}
        verdicts["delay"] = None if delay is None else duration_text("delay", delay)
        verdicts["lease"] = None if lease is None else duration_text("lease", lease)
        await settle(self._connection, self._path, {**verdicts, "reason": reason})

    async def commit(self, tx: Transaction, receipts: Iterable[str]) -> None:
        """Acknowledge jobs of one claim and apply a transaction's effects, all or nothing.

        It raises stale_receipt if any lease has ended, and condition_failed if the condition does not hold, in which
        case the jobs are delivered again.
        """
        await send_commit(self._connection, f"{self._path}/commit", tx, ack=list(receipts))

    async def describe(self) -> dict[str, Any]:
        """Return the queue's counts and settings.

        "counts" has the numbers of "ready", "leased", "delayed", "retrying" and "blocked" jobs, and "estimated" if they
        are not exact. Older brokers do not report it.
        """
        return await self._connection.call(Request("GET", self._path), parse_object)

    async def job_status(self, job_id: str) -> JobStatus:
        """Return the state of a job. Its ID is `job.id`, or the result of append_with_id. It needs feature level 9."""
        return await self._connection.call(Request("GET", job_path(self._path, job_id)), parse_job_status)

    async def cancel_job(self, job_id: str) -> JobStatus:
        """Remove a job from this queue, and return its new state.

        A running job loses its lease, so its transaction cannot commit. If it is too late, the call raises
        condition_failed with the reason job_done or job_dead.
        """
        return await self._change_job(job_id, "cancel")

    async def run_job(self, job_id: str) -> JobStatus:
        """End a job's delay, backoff or snooze, and return its new state. It raises like cancel_job."""
        return await self._change_job(job_id, "run")

    async def configure(self, /, **settings: str | int | bool) -> None:
        """Change the settings max_attempts, backoff, order, max_rate (such as "100/s") or max_concurrency."""
        body = json_body({"settings": encode_settings(settings)})
        await self._connection.send(Request("PATCH", self._path, body, write="idempotent"))

    async def delete(self) -> None:
        """Delete the queue and its dead letters. The topic keeps its records."""
        await self._connection.send(Request("DELETE", self._path, write="once"))

    def dead_letters(self) -> AsyncLoop[DeadLetter]:
        """List all dead letters."""
        return AsyncLoop(Listing(self._connection, f"{self._path}/dead", {}, decode_dead_letter))

    async def redrive(self, ids: Iterable[str], *, all_readers: bool = False) -> None:
        """Return dead letters to this queue. With `all_readers`, the topic's other queues and groups get them too."""
        await self._settle_dead_letters("redrive", list(ids), all_readers=all_readers or None)

    async def discard(self, ids: Iterable[str]) -> None:
        """Delete dead letters."""
        await self._settle_dead_letters("discard", list(ids))

    async def _change_job(self, job_id: str, action: str) -> JobStatus:
        request = Request("POST", f"{job_path(self._path, job_id)}/{action}", write="idempotent")
        return await self._connection.call(request, parse_job_status)

    async def _settle_dead_letters(self, action: str, ids: list[str], **options: object) -> None:
        for at in range(0, len(ids), _MAX_IDS_PER_REQUEST):
            body = json_body({"ids": ids[at : at + _MAX_IDS_PER_REQUEST], **options})
            await self._connection.send(Request("POST", f"{self._path}/dead/{action}", body, write="once"))

    async def _claim(self, max_jobs: int, wait: float, long_running: bool) -> list[AsyncJob]:
        if self._consumer is not None or not self._sends_default_name:
            return await self._claim_as(self._consumer, max_jobs, wait, long_running)
        try:
            return await self._claim_as(default_worker_name(), max_jobs, wait, long_running)
        except QuireError as error:
            if error.code != "invalid_argument":
                raise
        jobs = await self._claim_as(None, max_jobs, wait, long_running)  # older brokers reject the parameter
        self._sends_default_name = False
        return jobs

    async def _claim_as(self, consumer: str | None, max_jobs: int, wait: float, long_running: bool) -> list[AsyncJob]:
        query = {"wait": duration_text("wait", wait), "lease": duration_text("lease", self._lease)}
        path = with_query(f"{self._path}/claim", {"max": max_jobs, **query, "consumer": consumer})
        lines = await self._connection.call(Request("POST", path, wait=wait, long_running=long_running), parse_lines)
        return [AsyncJob(self._connection, self._path, line, self._lease) for line in lines]

    async def _claim_for_loop(self, max_jobs: int) -> list[AsyncJob]:
        return await self._claim(max_jobs, POLL_WAIT, long_running=True)

    def _new_leases(self) -> Leases:
        return Leases(self._connection, self._path)
