"""Claimed records and their leases."""

import asyncio
import functools
import inspect
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Literal, TypeVar, cast

from ._compat import rejects_field
from ._connection import Connection
from ._errors import QuireError, log, not_supported
from ._gate import Gate
from ._leases import Leases, release, settle
from ._log import Logger
from ._records import Record
from ._request import Line
from ._runtime import Signal
from ._transaction import SETUP_ERRORS, Transaction, send_commit
from ._values import Duration, duration_text, seconds
from ._waiting import wait_error

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, None]])

# Without a delay, a loop would claim a failed job again at once and never reach the jobs behind it.
_LOOP_NACK_DELAY = 1
_MIN_SNOOZE = 0.001
# The broker keeps less than this, and marks where it has cut.
_MAX_REASON_LENGTH = 2048


@dataclass(frozen=True)
class Verdict:
    """How an attempt ends. Delays are in seconds."""

    kind: Literal["ack", "nack", "reject", "snooze", "release"]
    delay: float | None = None
    default_delay: float | None = None
    """Applies if the queue has no backoff."""
    reason: str | None = None

    def fields(self, receipt: str) -> dict[str, Any]:
        delays = {"delay": self.delay, "default_delay": self.default_delay}
        texts = {name: duration_text(name, delay) for name, delay in delays.items() if delay is not None}
        return {self.kind: [receipt], **texts, "reason": self.reason and self.reason[:_MAX_REASON_LENGTH]}

    def with_rejection(self, rejection: QuireError) -> "Verdict":
        """Return the verdict that replaces this one after its effects were rejected.

        A snooze becomes a nack, because only a failed attempt leaves an error on the job.
        """
        failed = Verdict("nack", default_delay=_LOOP_NACK_DELAY, reason="snoozed") if self.kind == "snooze" else self
        reason = f"the failure transaction was rejected ({rejection.detail}): {failed.reason or ''}"
        return replace(failed, reason=reason)


def rejects_effects(error: QuireError) -> bool:
    """Report whether a commit failed for its effects, so that the job is still leased and a retry would not help."""
    return not error.again and error.code not in ("stale_receipt", "condition_failed")


class _Tracked:
    """A method that settles a job. The job keeps its coroutines, so that a worker can run one that was not awaited."""

    def __init__(self, method: Callable[..., Coroutine[Any, Any, None]]) -> None:
        self.__wrapped__ = method

    def __get__(self, job: "AsyncJob | None", owner: type | None = None) -> Callable[..., Coroutine[Any, Any, None]]:
        if job is None:
            return self.__wrapped__

        @functools.wraps(self.__wrapped__)
        def call(*args: object, **kwargs: object) -> Coroutine[Any, Any, None]:
            coroutine = self.__wrapped__(job, *args, **kwargs)
            if job._leases is not None:
                job._calls.append(coroutine)
            return coroutine

        return call


def _tracked(method: F) -> F:
    return cast(F, _Tracked(method))


class AsyncJob(Record):
    """A record that was claimed from a queue. Its methods raise stale_receipt if its lease has ended."""

    def __init__(self, connection: Connection, queue_path: str, line: Line, lease: float) -> None:
        super().__init__(line)
        self._connection, self._path, self._lease = connection, queue_path, lease
        self._leases: Leases | None = None  # while the lease is extended automatically
        self._gate: Gate | None = None
        self._lost = Signal()
        self._revoked = self._settling_failed = self._sending = self._verdict_delivered = False
        self._setup_error: QuireError | None = None  # of the last commit
        self._calls: list[Coroutine[Any, Any, None]] = []
        self._lost_for_threads = threading.Event()
        self.receipt: str = line["receipt"]
        """Identifies this delivery."""
        self.attempt: int = line.get("attempt", 1)
        """How many times the record has been delivered, including this time."""
        self.max_attempts: int | None = line.get("max_attempts") or None
        """The queue's limit, or None if it has none or the broker is too old to report it."""
        self.last_attempt: bool = line.get("last_attempt", False)
        """Whether a failure now makes the job a dead letter. It is always False with an older broker."""
        self.settled = False
        """Whether ack, nack, reject, release or snooze has been called."""
        self.lease_lost = asyncio.Event()
        """Set when the lease was lost or the handler ran out of time. Another worker may have the job by then."""
        self.tx = Transaction(connection.tracing)
        """Collects effects that are committed with the acknowledgement. Any other verdict discards them."""
        self.failure_tx = Transaction(connection.tracing)
        """Collects effects that are committed with a nack, reject or snooze. It needs feature level 10."""

    @_tracked
    async def ack(self) -> None:
        """Mark the job as done, and commit the effects in `tx`. If their condition fails, it is delivered again."""
        await self._finish(Verdict("ack"))

    @_tracked
    async def nack(self, *, delay: Duration | None = None, reason: str | None = None) -> None:
        """Return the job to the queue, which uses up one of its attempts.

        It is delivered again after the delay or the queue's backoff, whichever is longer. If there is neither, that is
        after one second in a loop or a handler, and at once for a job from `claim`.
        """
        if delay is not None:
            await self._finish(Verdict("nack", delay=seconds("delay", delay), reason=reason))
        else:
            default_delay = None if self._leases is None else _LOOP_NACK_DELAY
            await self._finish(Verdict("nack", default_delay=default_delay, reason=reason))

    @_tracked
    async def reject(self, reason: str | None = None) -> None:
        """Make the job a dead letter."""
        await self._finish(Verdict("reject", reason=reason))

    @_tracked
    async def release(self) -> None:
        """Return the job to the queue at once, without using up an attempt. An older broker counts one."""
        await self._finish(Verdict("release"))

    @_tracked
    async def snooze(self, delay: Duration | datetime) -> None:
        """Return the job to the queue for a duration or until a time, without using up an attempt.

        A delay that is zero or has passed is a millisecond. It needs feature level 9. After not_supported or
        invalid_argument, the job is still unsettled.
        """
        if isinstance(delay, datetime):
            delay = delay.timestamp() - time.time()
        elif isinstance(delay, timedelta):
            delay = delay.total_seconds()
        duration = seconds("delay", delay if isinstance(delay, str) else max(delay, 0))
        await self._finish(Verdict("snooze", delay=max(duration, _MIN_SNOOZE)), ("not_supported", "invalid_argument"))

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

    def _effects_of(self, verdict: Verdict) -> Transaction | None:
        tx = self.tx if verdict.kind == "ack" else self.failure_tx
        return tx if tx.size > 0 and verdict.kind != "release" else None

    async def _send(self, verdict: Verdict, retry_refusals: bool = True) -> None:
        """Send a verdict with its effects. If those of a failure are rejected, send it without them, and raise."""
        self._setup_error, rejection = None, None
        with self._sending_verdict():
            if verdict.kind == "release":
                await release(self._connection, self._path, [self.receipt], self._gate)
            elif (tx := self._effects_of(verdict)) is None:
                await self._settle(verdict, retry_refusals)
            elif rejection := await self._commit(verdict, tx, retry_refusals):
                await self._settle(verdict.with_rejection(rejection), retry_refusals)
        if rejection is not None:
            raise rejection

    async def _settle(self, verdict: Verdict, retry_refusals: bool) -> None:
        try:
            fields = verdict.fields(self.receipt)
            await settle(self._connection, self._path, fields, retry_refusals=retry_refusals, gate=self._gate)
        except QuireError as error:
            if error.code != "not_supported" or verdict.default_delay is None:
                raise
            await self._settle(replace(verdict, delay=verdict.default_delay, default_delay=None), retry_refusals)

    async def _commit(self, verdict: Verdict, tx: Transaction, retry_refusals: bool) -> QuireError | None:
        """Return the error if the broker rejects the effects of a failure."""
        path, fields = f"{self._path}/commit", verdict.fields(self.receipt)
        try:
            await send_commit(self._connection, path, tx, retry_refusals=retry_refusals, gate=self._gate, **fields)
        except QuireError as error:
            # A worker whose failures have effects keeps running during an upgrade.
            stops = verdict.kind == "ack" or (self._leases is not None and error.code != "not_supported")
            if stops and error.code in SETUP_ERRORS:
                self._setup_error = error
                raise
            if verdict.kind == "ack" or not rejects_effects(error) or wait_error(error) is not None:
                raise
            too_old = error.code == "not_supported" or rejects_field(error.code, error.detail)
            return not_supported("effects in failure_tx", 10) if too_old else error
        return None

    @contextmanager
    def _sending_verdict(self) -> Iterator[None]:
        self._sending = True
        try:
            yield
            self._verdict_delivered = True
            self._stop_extending()
        finally:
            self._sending = False

    async def _finish(self, verdict: Verdict, harmless_codes: tuple[str, ...] = ()) -> None:
        """Send the program's verdict. After a harmless error or a setup error, the job is as it was before."""
        self._check_not_revoked()
        was_settled, self.settled, self._settling_failed = self.settled, True, False
        self._end_transactions()
        try:
            await self._send(verdict)  # extensions continue during its retries
        except QuireError as error:
            self._settling_failed = wait_error(error) is not None
            if (error.code in harmless_codes and not self._verdict_delivered) or self._setup_error is not None:
                self.settled = was_settled
                self._end_transactions(was_settled or self._revoked)
            raise
        finally:
            if self.settled and not self._settling_failed:
                self._stop_extending()

    def _forgotten(self) -> list[Coroutine[Any, Any, None]]:
        """Return the calls of ack, nack, reject, release and snooze that were never awaited."""
        return [call for call in self._calls if inspect.getcoroutinestate(call) == inspect.CORO_CREATED]

    async def _send_forgotten(self, logger: Logger = log) -> None:
        """Run the first such call, so that a missing `await` does not turn a failure into an acknowledgement."""
        if self._calls and not self.settled and (calls := self._forgotten()):
            name = getattr(calls[0], "__name__", "")
            logger.warning("job %s: %s was called without await, so it runs only now", self.id, name)
            await calls[0]

    def _drop_forgotten(self) -> None:
        for call in self._forgotten():
            call.close()
        self._calls.clear()

    def _close(self) -> None:
        """End the program's use of the job, before the worker settles it."""
        self.settled = True
        self._end_transactions()
        self._drop_forgotten()

    def _end_transactions(self, ended: bool = True) -> None:
        self.tx._ended = self.failure_tx._ended = ended

    def _reopen_failure_tx(self) -> None:
        """Replace failure_tx with an open copy. The one that the handler has used stays ended."""
        ended, self.failure_tx = self.failure_tx, self.failure_tx._begin_nested()
        self.failure_tx._effects += ended._effects

    def _reopen(self) -> bool:
        """Prepare the job for another call of its handler. Return False if the handler has settled it."""
        if self.settled and not self._settling_failed:
            return False
        self._close()
        self.settled = self._settling_failed = False
        self.tx, self.failure_tx = Transaction(self._connection.tracing), Transaction(self._connection.tracing)
        return True

    def _revoke(self) -> None:
        """Take the job away from its handler."""
        self._revoked = True
        self._end_transactions()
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
