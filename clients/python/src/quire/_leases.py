"""The leases of one worker, which are extended together."""

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from ._connection import Connection
from ._errors import QuireError, log
from ._gate import Gate
from ._log import Logger
from ._request import Request, json_body
from ._runtime import Signal
from ._values import duration_text

# With four extensions per lease, two in a row can be lost without losing the lease.
_EXTENSIONS_PER_LEASE = 4
# The longest time between two extensions, in seconds. A refused extension is how a worker learns of a canceled job.
_MAX_EXTENSION_INTERVAL = 1
MAX_RECEIPTS_PER_REQUEST = 1000
# Each request in flight needs a connection.
MAX_VERDICTS_IN_FLIGHT = 32
# A worker logs at most this many lost leases in this many seconds.
_MAX_WARNINGS, _WARNING_INTERVAL = 10, 30


async def settle(
    connection: Connection,
    queue_path: str,
    verdicts: Mapping[str, object],
    timeout: float = math.inf,
    retry_refusals: bool = True,
    gate: Gate | None = None,
) -> None:
    """Send verdicts by receipt. The broker recognizes a repeated verdict, so the request can be retried."""
    path, body = f"{queue_path}/settle", json_body(verdicts)
    await connection.send(
        Request("POST", path, body, write="idempotent", timeout=timeout, retry_refusals=retry_refusals, gate=gate)
    )


async def release(connection: Connection, queue_path: str, receipts: list[str], gate: Gate | None = None) -> None:
    """Return jobs to the queue without using an attempt. An older broker counts one."""
    try:
        await settle(connection, queue_path, {"release": receipts}, gate=gate)
    except QuireError as error:
        if error.code not in ("invalid_argument", "not_supported"):  # the responses of older brokers
            raise
        verdicts = {"nack": receipts, "delay": "0ms", "reason": "the worker stopped"}
        await settle(connection, queue_path, verdicts, gate=gate)


@dataclass
class _Lease:
    duration: float
    due: float
    on_refused: Callable[[], object]


class Leases:
    """Extends leases in one task, with one request for all that have the same duration. It is safe for threads."""

    def __init__(self, connection: Connection, queue_path: str, logger: Logger = log) -> None:
        self._connection, self._path, self._logger = connection, queue_path, logger
        self._held: dict[str, _Lease] = {}
        self._changed, self._wakes_at = Signal(), math.inf
        self._closed = self._closes_when_empty = False
        self._warnings, self._warnings_since = 0, -math.inf
        self.verdicts = Gate(MAX_VERDICTS_IN_FLIGHT)
        """Limits the requests that settle and commit jobs. Extensions do not wait behind them."""
        self._task = connection.runtime.spawn(self._keep_extending())

    def add(self, receipt: str, duration: float, on_refused: Callable[[], object]) -> None:
        """Extend a lease until it is removed. `on_refused` is called each time that the broker says it has ended."""
        lease = self._held[receipt] = _Lease(duration, _next_due(duration), on_refused)
        if lease.due < self._wakes_at:
            self._changed.set()

    def set_duration(self, receipt: str, duration: float) -> None:
        if (lease := self._held.get(receipt)) is not None:
            # The next extension is never postponed, because one with the old duration may be in flight.
            lease.duration, lease.due = duration, min(lease.due, _next_due(duration))
            self._changed.set()

    def remove(self, receipt: str) -> None:
        self._held.pop(receipt, None)
        if self._closes_when_empty and not self._held:
            self.close()

    def close_when_empty(self) -> None:
        self._closes_when_empty = True
        if not self._held:
            self.close()

    def close(self) -> None:
        self._closed = True  # httpx can swallow a cancellation
        self._changed.set()
        self._task.cancel()

    def warn_lost(self, job_id: str, attempt: int) -> None:
        if time.monotonic() - self._warnings_since >= _WARNING_INTERVAL:
            self._warnings, self._warnings_since = 0, time.monotonic()
        self._warnings += 1
        if self._warnings <= _MAX_WARNINGS:
            text = "attempt %d of job %s lost its lease: it was canceled, or will be redelivered"
            self._logger.warning(text, attempt, job_id)

    async def _keep_extending(self) -> None:
        runtime = self._connection.runtime
        while True:
            self._changed, self._wakes_at = Signal(), math.inf  # before the copy, so that no change is missed
            if self._closed or runtime.closed:
                return
            held = self._held.copy()
            if (first := min(held.values(), key=lambda lease: lease.due, default=None)) is None:
                await runtime.wait(self._changed)
            elif (delay := first.due - time.monotonic()) > 0:
                self._wakes_at = first.due
                await runtime.wait(self._changed, timeout=delay)
            else:
                await self._extend(held, first.duration)

    async def _extend(self, held: dict[str, _Lease], duration: float) -> None:
        receipts, due = [receipt for receipt, lease in held.items() if lease.duration == duration], _next_due(duration)
        for receipt in receipts:
            held[receipt].due = due
        # A stalled request for long leases must not cost the short ones more than one extension.
        timeout = min(lease.duration for lease in held.values()) / _EXTENSIONS_PER_LEASE
        for at in range(0, len(receipts), MAX_RECEIPTS_PER_REQUEST):
            await self._send(receipts[at : at + MAX_RECEIPTS_PER_REQUEST], duration, timeout)

    async def _send(self, receipts: list[str], duration: float, timeout: float) -> None:
        try:
            verdicts = {"extend": receipts, "lease": duration_text("lease", duration)}
            await settle(self._connection, self._path, verdicts, timeout)
        except QuireError as error:  # the next extension follows
            for receipt in (error.refused or receipts) if error.code == "stale_receipt" else ():
                if (lease := self._held.get(receipt)) is not None:
                    lease.on_refused()


def _next_due(duration: float) -> float:
    return time.monotonic() + min(duration / _EXTENSIONS_PER_LEASE, _MAX_EXTENSION_INTERVAL)
