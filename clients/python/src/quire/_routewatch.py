"""The decision that a route has stopped responding. It has no clock and does no I/O."""

import math
from typing import Literal

from ._request import Request

TICK = 0.5
"""Seconds between two calls of RouteWatch.tick."""

# Ticks without a response before a check. The second applies after a check, while no new request is sent.
_CHECK_AFTER, _IDLE_CHECK_AFTER = 2, 6
# Ticks for the response to a check.
_CHECK_TIMEOUT = 3
# Ticks for a response, in addition to the wait of a long poll. An upload gets as many again for each MiB.
_RESPONSE_TIMEOUT = 10


class RouteWatch:
    """The pending requests of one route.

    A long poll is silent on a healthy route too, so silence only causes a check. A check may use another connection
    than the requests, so an overdue request fails the route even if checks succeed. Threads may race here, which at
    worst shifts a check by a few ticks.
    """

    def __init__(self) -> None:
        self._now = 0
        self._deadlines: dict[object, float] = {}
        self._check_at = self._fail_at = math.inf

    @property
    def is_empty(self) -> bool:
        return not self._deadlines

    def add(self, key: object, request: Request) -> None:
        allowed = request.wait / TICK + _RESPONSE_TIMEOUT * (1 + len(request.body or b"") / (1 << 20))
        self._deadlines[key] = self._now + allowed
        self._check_at = min(self._check_at, self._now + _CHECK_AFTER)

    def remove(self, key: object) -> None:
        del self._deadlines[key]

    def responded(self, *, to_check: bool) -> None:
        self._check_at, self._fail_at = self._now + (_IDLE_CHECK_AFTER if to_check else _CHECK_AFTER), math.inf

    def tick(self) -> Literal["wait", "check", "fail"]:
        self._now += 1
        if self._now >= min([self._fail_at, *self._deadlines.copy().values()]):
            return "fail"
        if self._now < self._check_at or self._fail_at < math.inf:
            return "wait"
        self._fail_at = self._now + _CHECK_TIMEOUT
        return "check"
