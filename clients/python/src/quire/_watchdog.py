"""The time limits of blocking handlers that run in their job's own thread."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from ._runtime import Runtime, Signal

# The shortest time between two checks for new calls, in seconds.
_MIN_IDLE_WAIT = 0.05


class HandedOver(BaseException):
    """Ends the task of a job whose handler was late, because another task has taken the job over."""


@dataclass
class _Call:
    deadline: float
    hand_over: Callable[[], object]
    revoke: Callable[[], object]


class Watchdog:
    """Watches all calls of a worker from one task, so that only a late call needs a second thread."""

    def __init__(self, runtime: Runtime, timeout: float | None, overdue: Signal) -> None:
        self._runtime, self._timeout, self._overdue = runtime, timeout or math.inf, overdue
        # A call's job belongs to the thread that removes the call from here.
        self._calls: dict[object, _Call] = {}

    @contextmanager
    def watch(self, hand_over: Callable[[], object], revoke: Callable[[], object]) -> Iterator[None]:
        """Watch a block. If it is late, `hand_over` is called, and the block's end raises HandedOver."""
        key = object()
        self._calls[key] = _Call(time.monotonic() + self._timeout, hand_over, revoke)
        yield
        if self._calls.pop(key, None) is None:
            raise HandedOver

    async def run(self) -> None:
        """Watch until canceled, and then revoke the calls that are still running."""
        try:
            while not await self._runtime.wait(self._overdue, timeout=self._time_to_next_deadline()):
                for call in self._take(time.monotonic()):
                    call.hand_over()
            while True:
                for call in self._take(math.inf):
                    call.hand_over()
                await self._runtime.sleep(_MIN_IDLE_WAIT)
        finally:
            for call in self._take(math.inf):
                call.revoke()

    def _time_to_next_deadline(self) -> float:
        now = time.monotonic()
        idle = now + max(self._timeout, _MIN_IDLE_WAIT)
        return max(min((call.deadline for call in self._calls.copy().values()), default=idle) - now, 0)

    def _take(self, until: float) -> Iterator[_Call]:
        for key, call in self._calls.copy().items():
            if call.deadline <= until and self._calls.pop(key, None) is not None:
                yield call
