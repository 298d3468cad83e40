"""Work queues."""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Unpack

from ._claims import Claimer, NewJob
from ._connection import Connection
from ._errors import invalid
from ._handlers import Handlers, HandlerTasks
from ._jobloop import JobSource
from ._jobs import AsyncJob
from ._jobstatus import JobStatus, parse_job_status
from ._leases import settle
from ._loops import AsyncLoop, Listing
from ._records import DeadLetter, decode_dead_letter
from ._request import Request, job_path, json_body, parse_object, segment, topic_path, with_query, write_headers
from ._runtime import Signal
from ._supervisor import Supervisor, WorkerOptions
from ._tracing import traced
from ._transaction import Transaction, send_commit
from ._values import Duration, duration_text, encode_settings, seconds
from ._worker import Pool, check_concurrency

# The broker works on a diagnosis, or on a request for dead letters by reason, for up to this many seconds.
_SCAN_TIME = 10
_MAX_IDS_PER_REQUEST = 1000


class AsyncQueue:
    """A work queue. In a loop over it, a job's lease is extended while the body runs.

    The job is acknowledged when the loop asks for the next one, and returned to the queue if the loop ends first.
    """

    def __init__(
        self,
        connection: Connection,
        topic: str,
        name: str,
        lease: Duration,
        consumer: str | None,
        new_job: NewJob = AsyncJob,
    ) -> None:
        self._connection, self._topic, self._name = connection, topic, name
        self._path = f"{topic_path(topic)}/queues/{segment(name)}"
        self._claimer = Claimer(connection, self._path, seconds("lease", lease) or 30, consumer, new_job)

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return aiter(self.jobs())

    def jobs(self) -> AsyncLoop[AsyncJob]:
        """Return a loop over jobs, which can also be closed from outside."""
        return AsyncLoop(JobSource(self._claimer))

    async def process(
        self,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        concurrency: int = 1,
        on_error: Callable[[Exception, AsyncJob], object] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Run a handler on each job until `stop` is set or the task is canceled, then wait for running handlers.

        Returning acknowledges the job. An exception or the timeout retries it after the queue's backoff, and Reject
        makes it a dead letter. Failures go to `on_error`, or else to the log. After RetryLater, a quota or an outage,
        the worker keeps the job and tries again. Leases are extended while handlers run.
        """
        await self._process(
            HandlerTasks(self._connection.runtime), self._traced(handler), concurrency, on_error, options
        )

    async def _process(
        self,
        handlers: Handlers,
        handler: Callable[[AsyncJob], object],
        concurrency: int,
        on_error: Callable[[Exception, AsyncJob], object] | None,
        options: WorkerOptions,
        stopping: Signal | None = None,
        reports_first: bool = False,
    ) -> None:
        check_concurrency(concurrency)
        supervisor = Supervisor(self._connection, handlers, concurrency, options, stopping)
        await supervisor.run(Pool(supervisor, self._claimer, handler, concurrency, on_error, reports_first).run())

    def _traced(self, handler: Callable[[AsyncJob], object]) -> Callable[[AsyncJob], object]:
        return traced(handler, self._connection.tracing, self._topic, self._connection.runtime.blocking)

    async def claim(self, max_jobs: int = 1, wait: Duration = 0) -> list[AsyncJob]:
        """Claim jobs, waiting for the first. The caller must extend and settle them."""
        return await self._claimer.claim(max_jobs, seconds("wait", wait))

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
        """Change the settings max_attempts, backoff, max_backoff, order, max_rate ("100/s") or max_concurrency."""
        body = json_body({"settings": encode_settings(settings)})
        await self._connection.send(Request("PATCH", self._path, body, write="idempotent"))

    async def pause(self) -> None:
        """Stop deliveries to all workers. Running jobs can still be settled."""
        await self._connection.send(Request("POST", f"{self._path}/pause", write="idempotent"))

    async def resume(self) -> None:
        """Restart deliveries after `pause`."""
        await self._connection.send(Request("POST", f"{self._path}/resume", write="idempotent"))

    async def purge(self, *, dry_run: bool = False) -> dict[str, Any]:
        """Drop all unfinished jobs, and return the numbers "skipped" and "leased". A dry run only counts them."""
        path = with_query(f"{self._path}/purge", {"dry-run": "true" if dry_run else None})
        request = Request("POST", path) if dry_run else Request("POST", path, None, write_headers(), write="idempotent")
        return await self._connection.call(request, parse_object)

    async def why(self) -> dict[str, Any]:
        """Return a diagnosis of why workers get no jobs, as `quire why --json` prints it."""
        path = with_query(f"{topic_path(self._topic)}/why", {"queue": self._name})
        return await self._connection.call(Request("GET", path, wait=_SCAN_TIME), parse_object)

    async def delete(self) -> None:
        """Delete the queue and its dead letters. The topic keeps its records."""
        await self._connection.send(Request("DELETE", self._path, write="once"))

    def dead_letters(self) -> AsyncLoop[DeadLetter]:
        """List all dead letters."""
        return AsyncLoop(Listing(self._connection, f"{self._path}/dead", {}, decode_dead_letter))

    async def dead_reasons(self) -> dict[str, int]:
        """Count the dead letters by reason, the most frequent first. With very many reasons, rare ones are left out."""
        counts, cursor = Counter[str](), None
        while cursor != "":
            request = Request("GET", with_query(f"{self._path}/dead/reasons", {"from": cursor}), wait=_SCAN_TIME)
            page = await self._connection.call(request, parse_object)
            counts.update({entry["reason"]: entry["count"] for entry in page["reasons"]})
            cursor = page.get("cursor", "")
        return dict(counts.most_common())

    async def redrive(
        self,
        ids: Iterable[str] | None = None,
        *,
        reason: str | None = None,
        all: bool = False,
        all_readers: bool = False,
    ) -> int:
        """Return dead letters to this queue, and return their number.

        Select them by their own or their jobs' IDs, by their exact reason, or all. With `all_readers`, the topic's
        other queues and groups get them too.
        """
        return await self._settle_dead_letters("redrive", ids, reason, all, all_readers=all_readers or None)

    async def discard(self, ids: Iterable[str] | None = None, *, reason: str | None = None, all: bool = False) -> int:
        """Delete dead letters, which are selected as for `redrive`, and return their number."""
        return await self._settle_dead_letters("discard", ids, reason, all)

    async def _change_job(self, job_id: str, action: str) -> JobStatus:
        request = Request("POST", f"{job_path(self._path, job_id)}/{action}", write="idempotent")
        return await self._connection.call(request, parse_job_status)

    async def _settle_dead_letters(
        self, action: str, ids: Iterable[str] | None, reason: str | None, all: bool, **options: object
    ) -> int:
        if (ids is not None) + (reason is not None) + bool(all) != 1:
            raise invalid(f"{action} needs exactly one of ids, reason and all")
        path = f"{self._path}/dead/{action}"
        if ids is not None:
            listed = [ids] if isinstance(ids, str) else list(ids)
            for at in range(0, len(listed), _MAX_IDS_PER_REQUEST):
                body = json_body({"ids": listed[at : at + _MAX_IDS_PER_REQUEST], **options})
                await self._connection.send(Request("POST", path, body, write="once"))
            return len(listed)
        settled, cursor = 0, None
        while cursor != "":
            body = json_body({"reason": reason, "all": all or None, "from": cursor, **options})
            page = await self._connection.call(Request("POST", path, body, wait=_SCAN_TIME, write="once"), parse_object)
            settled, cursor = settled + page["settled"], page.get("cursor", "")
        return settled
