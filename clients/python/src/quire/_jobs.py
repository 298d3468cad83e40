"""Claimed records and their leases."""

import asyncio
import contextlib
import math
import threading
from collections.abc import Awaitable

from ._connection import Connection
from ._errors import QuireError
from ._records import Record
from ._request import Line, Request, json_body
from ._transaction import Transaction, send_commit
from ._values import Duration, duration_text, seconds

# With four extensions per lease, two in a row can be lost without losing the lease.
_EXTENSIONS_PER_LEASE = 4
# Without a delay, a loop would claim a failed job again at once and never reach the jobs behind it.
_LOOP_NACK_DELAY = 1


async def settle(
    connection: Connection, queue_path: str, verdicts: dict[str, object], timeout: float = math.inf
) -> None:
    """Send verdicts by receipt. The broker recognizes a repeated verdict, so the request can be retried."""
    request = Request("POST", f"{queue_path}/settle", json_body(verdicts), write="idempotent", timeout=timeout)
    await connection.send(request)


class AsyncJob(Record):
    """A record that was claimed from a queue. Its methods raise stale_receipt if its lease has ended."""

    def __init__(self, connection: Connection, queue_path: str, line: Line, lease: float) -> None:
        super().__init__(line)
        self._connection, self._path, self._lease = connection, queue_path, lease
        self._extender: asyncio.Task[None] | None = None
        self._lost_for_threads = threading.Event()
        self.receipt: str = line["receipt"]
        """Identifies this delivery."""
        self.attempt: int = line.get("attempt", 1)
        """How many times the record has been delivered, including this time."""
        self.settled = False
        """Whether ack, nack or reject has been called."""
        self.lease_lost = asyncio.Event()
        """Set when an extension finds that the lease was lost. Another worker may have the job by then."""
        self.tx = Transaction(connection.tracing)
        """Collects effects that are committed with the acknowledgement. A nack or reject discards them."""

    async def ack(self) -> None:
        """Mark the job as done, and commit the effects in `tx`. If their condition fails, it is delivered again."""
        if self.tx.size == 0:
            await self._settle(ack=[self.receipt])
        else:
            await self._finish(send_commit(self._connection, f"{self._path}/commit", self.tx, ack=[self.receipt]))

    async def nack(self, *, delay: Duration | None = None, reason: str | None = None) -> None:
        """Return the job to the queue, which uses up one of its attempts.

        It is delivered again after the delay or the queue's backoff, whichever is longer. The default delay is one
        second in a loop or a handler, and none for a job from `claim`.
        """
        if delay is None:
            delay = 0 if self._extender is None else _LOOP_NACK_DELAY
        await self._settle(nack=[self.receipt], delay=duration_text("delay", delay), reason=reason)

    async def reject(self, reason: str | None = None) -> None:
        """Make the job a dead letter."""
        await self._settle(reject=[self.receipt], reason=reason)

    async def extend(self, lease: Duration) -> None:
        """Reset the lease to expire after a duration. Automatic extensions then use that duration too."""
        duration = seconds("lease", lease)
        await self._extend(duration, math.inf)
        self._lease = duration
        if self._extender is not None:
            self._start_extending()

    async def _settle(self, **verdicts: object) -> None:
        await self._finish(settle(self._connection, self._path, verdicts))

    async def _finish(self, request: Awaitable[object]) -> None:
        self.settled = self.tx._ended = True
        try:
            await request  # extensions continue during its retries
        finally:
            self._stop_extending()

    def _start_extending(self) -> None:
        self._stop_extending()
        self._extender = asyncio.create_task(self._keep_extending())

    def _stop_extending(self) -> None:
        if self._extender is not None:
            self._extender.cancel()
        self._extender = None

    async def _keep_extending(self) -> None:
        interval = self._lease / _EXTENSIONS_PER_LEASE
        clock = asyncio.get_running_loop().time
        due = clock()
        while not self.lease_lost.is_set() and self._extender is asyncio.current_task():
            due = max(due + interval, clock())
            await asyncio.sleep(due - clock())
            with contextlib.suppress(QuireError):  # the next extension follows
                await self._extend(self._lease, interval)

    async def _extend(self, duration: float, timeout: float) -> None:
        verdicts: dict[str, object] = {"extend": [self.receipt], "lease": duration_text("lease", duration)}
        try:
            await settle(self._connection, self._path, verdicts, timeout)
        except QuireError as error:
            if error.code == "stale_receipt" and not self.settled:
                self.lease_lost.set()
                self._lost_for_threads.set()
            raise
