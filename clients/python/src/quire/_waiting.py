"""Waiting out the failures that are not a job's fault, such as a full quota or an outage."""

import math
import random
import time
from collections.abc import Awaitable, Callable, Coroutine
from itertools import count
from typing import Any

from ._connection import Connection
from ._errors import QuireError, Reject, RetryLater, describe, log
from ._log import Logger, printable
from ._retry import REFUSALS
from ._runtime import Signal

WaitError = QuireError | RetryLater

_WAIT_CODES = (*REFUSALS, "store_failed", "unavailable", "no_quorum", "timeout", "unknown_outcome", "range_moved")
# These last until an operator acts, so a broker does not invite a retry.
_LASTING_WAIT_CODES = ("quota", "store_failed")
_FIRST_PAUSE, _MAX_PAUSE = 0.25, 5.0
_LOG_INTERVAL = 30
_MAX_CAUSE_DEPTH = 16


def wait_error(error: BaseException | None) -> WaitError | None:
    """Return the error, or the cause of it, that makes a worker wait instead of failing its job."""
    for _ in range(_MAX_CAUSE_DEPTH):
        if error is None or isinstance(error, Reject):
            break
        if isinstance(error, RetryLater):
            return error
        if isinstance(error, QuireError) and error.code in (_WAIT_CODES if error.again else _LASTING_WAIT_CODES):
            return error
        error = error.__cause__
    return None


def pause_before(retry: int, error: WaitError, jitter: float) -> float:
    """Return the seconds to wait before a retry, which counts from 1. Jitter is between 0 and 1."""
    backoff = min(_FIRST_PAUSE * 2.0 ** min(retry - 1, 16), _MAX_PAUSE) * (0.5 + jitter / 2)
    return max(backoff, min(error.retry_after, _MAX_PAUSE) if isinstance(error, QuireError) else 0)


class Waiter:
    """Pauses between tries until a worker stops."""

    def __init__(
        self,
        connection: Connection,
        stopping: Signal,
        report: Callable[[WaitError], Awaitable[object]] | None = None,
        logger: Logger = log,
    ) -> None:
        self._connection, self._stopping, self._report, self.logger = connection, stopping, report, logger
        self._logged = -math.inf

    async def pause(self, error: WaitError, retry: int, *ends: Signal) -> bool:
        """Wait before a retry. Return False if the worker stops or one of `ends` is set."""
        if self._stopping.is_set:
            return False
        if self._report is not None:
            await self._report(error)
        elif time.monotonic() - self._logged >= _LOG_INTERVAL:
            self._logged = time.monotonic()
            self.logger.warning("the worker waits and then tries again: %s", printable(describe(error)))
        timeout = pause_before(retry, error, random.random())
        return not await self._connection.runtime.wait(self._stopping, *ends, timeout=timeout)

    async def persist(self, send: Callable[[], Coroutine[Any, Any, object]], *ends: Signal) -> bool:
        """Repeat a request while it fails with a wait error. Return False if it gave up as `pause` does."""
        started = time.monotonic()
        for retry in count(1):
            try:
                if retry > 1:
                    return await self._connection.runtime.run_until(send(), self._stopping, *ends)
                await send()
                return True
            except QuireError as error:
                unreachable = error.code == "unavailable"
                expired = unreachable and time.monotonic() - started > self._connection.reconnect_timeout
                if expired or wait_error(error) is None:
                    raise
                if not await self.pause(error, retry, *ends):
                    break
        return False
