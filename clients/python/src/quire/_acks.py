"""The acknowledgements of a worker that have no effects."""

import contextlib
from collections import deque
from collections.abc import Awaitable, Callable

from ._errors import QuireError
from ._jobs import AsyncJob
from ._leases import MAX_RECEIPTS_PER_REQUEST, settle
from ._runtime import Signal
from ._supervisor import Supervisor
from ._verdicts import give_back


class Acks:
    """Acknowledges finished jobs in one task. The jobs that finish during a request share the next one."""

    def __init__(
        self,
        supervisor: Supervisor,
        on_error: Callable[[Exception, AsyncJob], Awaitable[object]],
        on_done: Callable[[AsyncJob], object],
    ) -> None:
        self._supervisor, self._on_error, self._on_done = supervisor, on_error, on_done
        self._queued: deque[AsyncJob] = deque()
        self._changed, self._closed = Signal(), False
        self._task = supervisor.runtime.spawn(self._keep_sending())

    def add(self, job: AsyncJob) -> None:
        """Queue a job. Any thread may call it."""
        self._queued.append(job)
        self._changed.set()

    def close(self) -> None:
        self._closed = True  # httpx can swallow a cancellation
        self._changed.set()
        self._task.cancel()

    async def _keep_sending(self) -> None:
        while True:
            self._changed = changed = Signal()
            if self._closed:
                return
            jobs = [self._queued.popleft() for _ in range(min(len(self._queued), MAX_RECEIPTS_PER_REQUEST))]
            if not jobs:
                await self._supervisor.runtime.wait(changed)
                continue
            try:
                await self._acknowledge(jobs)
            except Exception as error:
                self._supervisor.fail(error)
            for job in jobs:
                self._on_done(job)

    async def _acknowledge(self, jobs: list[AsyncJob]) -> None:
        try:
            if not await self._supervisor.waiter.persist(lambda: _send(jobs)):
                await give_back(jobs, self._supervisor.logger)
        except QuireError as error:
            for job in jobs:
                if not error.refused or job.receipt in error.refused:
                    await self._on_error(error, job)


async def _send(jobs: list[AsyncJob]) -> None:
    first, verdicts = jobs[0], {"ack": [job.receipt for job in jobs]}
    with contextlib.ExitStack() as stack:
        for job in jobs:
            stack.enter_context(job._sending_verdict())
        await settle(first._connection, first._path, verdicts, retry_refusals=False, gate=first._gate)
