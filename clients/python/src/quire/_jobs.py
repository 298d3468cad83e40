"""Claimed records and their leases."""

import asyncio
import threading
from collections.abc import Awaitable, Callable

from ._connection import Connection
from ._errors import QuireError, invalid
from ._gate import Gate
from ._leases import Leases, settle
from ._records import Record
from ._request import Line
from ._runtime import Signal
from ._transaction import Transaction, send_commit
from ._values import Duration, duration_text, seconds
from ._waiting import wait_error

# Without a delay, a loop would claim a failed job again at once and never reach the jobs behind it.
_LOOP_NACK_DELAY = 1


class AsyncJob(Record):
    """A record that was claimed from a queue. Its methods raise stale_receipt if its lease has ended."""

    def __init__(self, connection: Connection, queue_path: str, line: Line, lease: float) -> None:
        super().__init__(line)
        self._connection, self._path, self._lease = connection, queue_path, lease
        self._leases: Leases | None = None  # while the lease is extended automatically
        self._gate: Gate | None = None
        self._lost = Signal()
        self._revoked = self._settling_failed = self._sending = False
        self._lost_for_threads = threading.Event()
        self.receipt: str = line["receipt"]
        """Identifies this delivery."""
        self.attempt: int = line.get("attempt", 1)
        """How many times the record has been delivered, including this time."""
        self.settled = False
        """Whether ack, nack, reject, release or snooze has been called."""
        self.lease_lost = asyncio.Event()
        """Set when the lease was lost or the handler ran out of time. Another worker may have the job by then."""
        self.tx = Transaction(connection.tracing)
        """Collects effects that are committed with the acknowledgement. Any other verdict discards them."""

    async def ack(self) -> None:
        """Mark the job as done, and commit the effects in `tx`. If their condition fails, it is delivered again."""
        await self._finish(self._send_ack)

    async def nack(self, *, delay: Duration | None = None, reason: str | None = None) -> None:
        """Return the job to the queue, which uses up one of its attempts.

        It is delivered again after the delay or the queue's backoff, whichever is longer. The default delay is one
        second in a loop or a handler, and none for a job from `claim`.
        """
        if delay is None:
            delay = 0 if self._leases is None else _LOOP_NACK_DELAY
        text = duration_text("delay", delay)
        await self._finish(lambda: self._send(nack=[self.receipt], delay=text, reason=reason))

    async def reject(self, reason: str | None = None) -> None:
        """Make the job a dead letter."""
        await self._finish(lambda: self._send(reject=[self.receipt], reason=reason))

    async def release(self) -> None:
        """Return the job to the queue at once, without using up an attempt. An older broker counts one."""
        await self._finish(self._release)

    async def snooze(self, delay: Duration) -> None:
        """Return the job to the queue for a duration, without using up an attempt. It needs feature level 9.

        After not_supported or invalid_argument, the job is still unsettled.
        """
        if seconds("delay", delay) == 0:
            hint = "use release to return the job at once"
            raise invalid(f"the delay of a snooze must be positive, got {delay!r}", hint)
        text = duration_text("delay", delay)
        await self._finish(lambda: self._send(snooze=[self.receipt], delay=text), ("not_supported", "invalid_argument"))

    async def extend(self, lease: Duration) -> None:
        """Reset the lease to expire after a duration. Automatic extensions then use that duration too."""
        duration = seconds("lease", lease)
        self._check_not_revoked()
        verdicts: dict[str, object] = {"extend": [self.receipt], "lease": duration_text("lease", duration)}
        try:
            await settle(self._connection, self._path, verdicts, gate=self._gate)
        except QuireError as error:
            if error.code == "stale_receipt":
                self._extension_refused()
            raise
        if (leases := self._leases) is not None:
            leases.set_duration(self.receipt, duration)

    async def _send(self, **verdicts: object) -> None:
        await self._deliver(settle(self._connection, self._path, verdicts, gate=self._gate))

    async def _send_ack(self, retry_refusals: bool = True) -> None:
        connection, path, ack, gate = self._connection, self._path, [self.receipt], self._gate
        await self._deliver(
            settle(connection, path, {"ack": ack}, retry_refusals=retry_refusals, gate=gate)
            if self.tx.size == 0
            else send_commit(connection, f"{path}/commit", self.tx, retry_refusals=retry_refusals, gate=gate, ack=ack)
        )

    async def _deliver(self, verdict: Awaitable[object]) -> None:
        self._sending = True
        try:
            await verdict
            self._stop_extending()
        finally:
            self._sending = False

    async def _release(self) -> None:
        try:
            await self._send(release=[self.receipt])
        except QuireError as error:
            if error.code not in ("invalid_argument", "not_supported"):  # the responses of older brokers
                raise
            await self._send(nack=[self.receipt], delay="0ms", reason="the worker stopped")

    async def _finish(self, send: Callable[[], Awaitable[object]], harmless_codes: tuple[str, ...] = ()) -> None:
        """Send the final verdict. After an error with one of the harmless codes, the job is as it was before."""
        self._check_not_revoked()
        was_settled = self.settled
        self.settled = self.tx._ended = True
        self._settling_failed = False
        try:
            await send()  # extensions continue during its retries
        except QuireError as error:
            self._settling_failed = wait_error(error) is not None
            if error.code in harmless_codes:
                self.settled, self.tx._ended = was_settled, was_settled or self._revoked
            raise
        finally:
            if self.settled and not self._settling_failed:
                self._stop_extending()

    def _reopen(self) -> bool:
        """Prepare the job for another call of its handler. Return False if the handler has settled it."""
        if self.settled and not self._settling_failed:
            return False
        self.tx._ended = True
        self.settled, self._settling_failed, self.tx = False, False, Transaction(self._connection.tracing)
        return True

    def _revoke(self) -> None:
        """Take the job away from its handler."""
        self._revoked = self.tx._ended = True
        self._report_loss()

    def _check_not_revoked(self) -> None:
        if self._revoked:
            raise QuireError("stale_receipt", "the handler ran out of time, so the job is no longer its own")

    def _report_loss(self) -> None:
        self.lease_lost.set()
        self._lost_for_threads.set()

    def _start_extending(self, leases: Leases) -> None:
        self._leases, self._gate = leases, leases.verdicts
        leases.add(self.receipt, self._lease, self._extension_refused)

    def _stop_extending(self) -> None:
        leases, self._leases = self._leases, None
        if leases is not None:
            leases.remove(self.receipt)

    def _extension_refused(self) -> None:
        if self._sending:  # the job's own verdict may have ended the lease, and its response will tell
            return
        if (leases := self._leases) is not None:
            leases.warn_lost(self.id, self.attempt)
        self._stop_extending()
        self._lost.set()
        if not self.settled:
            self._report_loss()
