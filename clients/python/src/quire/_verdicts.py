"""How a worker settles a job once its handler or loop body has ended."""

import contextlib
from collections.abc import Awaitable, Callable, Sequence

from ._errors import QuireError, Reject, reason_of
from ._jobs import AsyncJob, Verdict, rejects_effects
from ._leases import release
from ._log import Logger, log_failure
from ._waiting import Waiter

_MAX_RETRY_DELAY = 60


def doubled(first: float, times: int) -> float:
    return min(first * 2.0 ** min(times, 16), _MAX_RETRY_DELAY)


def failure_verdict(job: AsyncJob, error: Exception) -> Verdict:
    if isinstance(error, Reject):
        return Verdict("reject", reason=reason_of(error))
    return Verdict("nack", default_delay=doubled(1, job.attempt - 1), reason=reason_of(error))


async def give_back(jobs: Sequence[AsyncJob], logger: Logger) -> None:
    """Release jobs of one worker whose work is unfinished through no fault of their own.

    A lost lease is released too, because a canceled job keeps its slot and its key until then.
    """
    if not jobs:
        return
    try:
        with contextlib.ExitStack() as stack:
            for job in jobs:
                stack.enter_context(job._sending_verdict())
            await release(jobs[0]._connection, jobs[0]._path, [job.receipt for job in jobs], jobs[0]._gate)
    except QuireError as error:
        if error.code != "stale_receipt":
            log_failure(logger, error, jobs[0].id, jobs[0].attempt)


async def conclude(
    job: AsyncJob, verdict: Verdict, waiter: Waiter, on_rejected: Callable[[Exception], Awaitable[None]] | None = None
) -> None:
    """Send a verdict with its transaction, and wait out quotas and outages.

    If the broker rejects the transaction, the error is raised after the attempt has failed without it. After a setup
    error the job is released instead. A failed condition is not an error, because the broker has ended the attempt.
    """
    job._close()
    has_effects = job._effects_of(verdict) is not None
    if verdict.kind != "ack" and not has_effects:
        await job._send(verdict)
        return
    try:
        if not await waiter.persist(lambda: job._send(verdict, retry_refusals=False), job._lost):
            await give_back([job], waiter.logger)
    except QuireError as error:
        if error.code == "condition_failed":
            return
        if job._setup_error is not None:
            await give_back([job], waiter.logger)
        elif verdict.kind == "ack" and has_effects and rejects_effects(error):
            if on_rejected is not None:
                await on_rejected(error)
            with contextlib.suppress(QuireError):  # otherwise the lease expires
                await conclude(job, failure_verdict(job, error), waiter)
        raise
