"""Claims, and how a worker ends them without losing jobs."""

import math
import secrets
import time
from collections.abc import Callable

from ._connection import Connection
from ._errors import QuireError
from ._jobs import AsyncJob
from ._request import POLL_WAIT, Query, Request, json_body, parse_lines, with_query
from ._runtime import Signal, Task
from ._values import duration_text
from ._workername import default_worker_name

NewJob = Callable[[Connection, str, dict[str, object], float], AsyncJob]

_OLD_BROKER_CODES = ("invalid_argument", "not_supported")
# Seconds after which a parameter that a broker has rejected is tried again, because it may have been upgraded.
_RETRY_PARAMETER_INTERVAL = 60
# Seconds for one request to end a claim, and between two of them.
_END_TIMEOUT, _FIRST_END_PAUSE, _MAX_END_PAUSE = 5, 0.025, 0.1


class Claimer:
    """Sends the claims of one queue, and leaves out the parameters that an older broker rejects."""

    def __init__(
        self, connection: Connection, path: str, lease: float, consumer: str | None, new_job: NewJob = AsyncJob
    ) -> None:
        self.connection, self.path, self._lease, self._new_job = connection, path, lease, new_job
        self._consumer = consumer
        self._omitted, self._omitted_until = 0, -math.inf

    async def claim(self, max_jobs: int, wait: float, worker: "WorkerClaims | None" = None) -> list[AsyncJob]:
        named: Query = {"consumer": default_worker_name() if self._consumer is None else self._consumer}
        choices: list[Query] = [
            named if worker is None else {**named, "worker": worker.id, "existing": "true" if worker.opened else None},
            named,
            {"consumer": self._consumer},
        ]
        first = omitted = self._omitted if time.monotonic() < self._omitted_until else 0
        while True:
            if worker is not None:
                worker.can_end = omitted == 0
            try:
                jobs = await self._send(max_jobs, wait, choices[omitted], worker)
                break
            except QuireError as error:
                rest = [n for n in range(omitted, len(choices)) if _differ(choices[n], choices[omitted])]
                if error.code not in _OLD_BROKER_CODES or not rest:
                    raise
                omitted = rest[0]
        if omitted != first:
            self._omitted, self._omitted_until = omitted, time.monotonic() + _RETRY_PARAMETER_INTERVAL
        return jobs

    async def _send(self, max_jobs: int, wait: float, names: Query, worker: "WorkerClaims | None") -> list[AsyncJob]:
        query = {"wait": duration_text("wait", wait), "lease": duration_text("lease", self._lease)}
        path = with_query(f"{self.path}/claim", {"max": max_jobs, **query, **names})
        until = None if worker is None else worker.ended
        request = Request("POST", path, wait=wait, long_running=worker is not None, until=until)
        lines = await self.connection.call(request, parse_lines)
        return [self._new_job(self.connection, self.path, line, self._lease) for line in lines]


def _differ(a: Query, b: Query) -> bool:
    return with_query("", a) != with_query("", b)


class WorkerClaims:
    """The claims of one worker loop, of which one is in flight at a time.

    A canceled claim may already have leased jobs. No worker would know their receipts, so they would wait out their
    leases and lose an attempt. A worker that stops therefore asks the broker to answer its claim at once.
    """

    def __init__(self, claimer: Claimer) -> None:
        self._claimer, self._runtime = claimer, claimer.connection.runtime
        self._in_flight = False
        self.id = secrets.token_hex(12)
        self.ended = Signal()
        self.can_end = True
        """Whether the claim in flight carries the ID."""
        self.opened = False
        """Whether a claim has succeeded. Only the first may create the queue, and it does not wait. A claim that
        outlived a deletion would create the queue again, and finished jobs would run again."""

    async def next(self, max_jobs: int) -> list[AsyncJob]:
        """Wait for up to a number of jobs."""
        self._in_flight = True
        try:
            if self.ended.is_set:
                return []
            jobs = await self._claimer.claim(max_jobs, POLL_WAIT if self.opened else 0, self)
            self.opened = True
            return jobs
        except QuireError as error:
            if self.ended.is_set and (error.again or error.code in ("quota", "store_failed")):  # it is not retried
                return []
            raise
        finally:
            self._in_flight = False

    async def end(self, task: Task[list[AsyncJob]]) -> None:
        """Wait for the task that calls `next`. The request is repeated, because it may overtake the claim.

        A claim that stays unanswered for request_timeout is canceled, like any other request to a silent broker.
        """
        self.ended.set()
        pause, deadline = _FIRST_END_PAUSE, time.monotonic() + self._claimer.connection.request_timeout
        while not task.done:
            possible = self.can_end and time.monotonic() < deadline
            if self._in_flight and not (possible and await self._request_end(task.finished)):
                await self._runtime.cancel_and_wait(task)
            await self._runtime.wait(task.finished, timeout=pause)
            pause = min(2 * pause, _MAX_END_PAUSE)

    async def _request_end(self, answered: Signal) -> bool:
        """Return False if the broker is too old."""
        path, body = f"{self._claimer.path}/claims/end", json_body({"worker": self.id})
        request = Request("POST", path, body, timeout=_END_TIMEOUT)
        try:
            await self._runtime.run_until(self._claimer.connection.send(request), answered)
        except QuireError as error:
            return error.code not in _OLD_BROKER_CODES
        return True
