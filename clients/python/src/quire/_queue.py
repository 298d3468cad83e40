"""Work queues."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from ._connection import Connection
from ._jobs import AsyncJob, settle
from ._loops import AsyncLoop, Listing
from ._records import DeadLetter, Record, decode_dead_letter
from ._request import POLL_WAIT, Request, json_body, parse_lines, parse_object, segment, topic_path, with_query
from ._transaction import Transaction, send_commit
from ._values import Duration, duration_text, encode_settings, seconds
from ._worker import JobSource, Pool, log_failure

_MAX_IDS_PER_REQUEST = 1000


class AsyncQueue:
    """A work queue. In a loop over it, a job's lease is extended while the body runs.

    The job is acknowledged when the loop asks for the next one, and returned to the queue if the loop ends first.
    """

    def __init__(self, connection: Connection, topic: str, name: str, lease: Duration) -> None:
        self._connection, self._topic = connection, topic
        self._path = f"{topic_path(topic)}/queues/{segment(name)}"
        self._lease = seconds("lease", lease) or 30

    def __aiter__(self) -> AsyncIterator[AsyncJob]:
        return aiter(self.jobs())

    def jobs(self) -> AsyncLoop[AsyncJob]:
        """Return a loop over jobs, which can also be closed from outside."""
        return AsyncLoop(JobSource(self._connection, self._claim_for_loop))

    async def process(
        self,
        handler: Callable[[AsyncJob], Awaitable[object]],
        *,
        concurrency: int = 1,
        stop: asyncio.Event | None = None,
        on_error: Callable[[Exception, AsyncJob], object] = log_failure,
    ) -> None:
        """Run a handler on each job until `stop` is set or the task is canceled, then wait for running handlers.

        Returning acknowledges the job. An exception retries it after a delay that doubles from one second to a
        minute, and Reject makes it a dead letter. Leases are extended while handlers run.
        """

        async def traced(job: AsyncJob) -> None:
            with self._span(job):
                if inspect.isawaitable(result := handler(job)):
                    await result

        async def report(error: Exception, job: AsyncJob) -> None:
            if inspect.isawaitable(result := on_error(error, job)):
                await result

        await Pool(self._claim_for_loop, traced, concurrency, report).run(stop or asyncio.Event())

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
        delay: Duration | None = None,
        lease: Duration | None = None,
        reason: str | None = None,
    ) -> None:
        """Settle or extend jobs by receipt. If some leases have ended, it applies the rest and raises stale_receipt."""
        receipts = {"ack": ack, "nack": nack, "reject": reject, "extend": extend}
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
        """Return the queue's counts and settings."""
        return await self._connection.call(Request("GET", self._path), parse_object)

    async def configure(self, /, **settings: str | int | bool) -> None:
        """Change the settings max_attempts, backoff or order."""
        body = json_body({"settings": encode_settings(settings)})
        await self._connection.send(Request("PATCH", self._path, body, write="idempotent"))

    async def delete(self) -> None:
        """Delete the queue and its dead letters. The topic keeps its records."""
        await self._connection.send(Request("DELETE", self._path, write="once"))

    def dead_letters(self) -> AsyncLoop[DeadLetter]:
        """List all dead letters."""
        return AsyncLoop(Listing(self._connection, f"{self._path}/dead", {}, decode_dead_letter))

    async def redrive(self, ids: Iterable[str]) -> None:
        """Deliver dead letters again."""
        await self._settle_dead_letters("redrive", list(ids))

    async def discard(self, ids: Iterable[str]) -> None:
        """Delete dead letters."""
        await self._settle_dead_letters("discard", list(ids))

    async def _settle_dead_letters(self, action: str, ids: list[str]) -> None:
        for at in range(0, len(ids), _MAX_IDS_PER_REQUEST):
            body = json_body({"ids": ids[at : at + _MAX_IDS_PER_REQUEST]})
            await self._connection.send(Request("POST", f"{self._path}/dead/{action}", body, write="once"))

    def _span(self, job: Record) -> AbstractContextManager[object]:
        tracing = self._connection.tracing
        return nullcontext() if tracing is None else tracing.process(self._topic, job)

    async def _claim(self, max_jobs: int, wait: float, long_running: bool) -> list[AsyncJob]:
        query = {"wait": duration_text("wait", wait), "lease": duration_text("lease", self._lease)}
        path = with_query(f"{self._path}/claim", {"max": max_jobs, **query})
        lines = await self._connection.call(Request("POST", path, wait=wait, long_running=long_running), parse_lines)
        return [AsyncJob(self._connection, self._path, line, self._lease) for line in lines]

    async def _claim_for_loop(self, max_jobs: int) -> list[AsyncJob]:
        jobs = await self._claim(max_jobs, POLL_WAIT, long_running=True)
        for job in jobs:
            job._start_extending()
        return jobs
