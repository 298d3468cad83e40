"""The retry policy. It has no clock or timer of its own."""

from contextvars import ContextVar
from dataclasses import replace

from ._errors import QuireError
from ._request import Request
from ._runtime import Signal

_FIRST_BACKOFF, _MAX_BACKOFF = 0.05, 2.0

REFUSALS = ("quota", "overloaded", "disk_full", "limit_reached")
"""With these codes a reachable broker refuses a request for now."""

# With these codes, a broker would have rejected every earlier attempt too, or would now have returned its result.
_CONCLUSIVE_CODES = ("condition_failed", "sum_overflow", "record_too_large")

retried_calls = ContextVar[set[Signal] | None]("quire_retried_calls", default=None)
"""In a handler: the calls that are being retried, each as a signal that is set when it ends."""


class RetryState:
    """Decides whether and when a failed request is retried."""

    def __init__(self, request: Request, brokers: int, started: float) -> None:
        self.started = started
        self._request = request
        self._brokers = brokers
        self._failures = 0
        self._maybe_applied = False
        self.last_given_error: QuireError | None = None
        """The last error from an address that the program gave."""

    def backoff(self, error: QuireError, remaining: float, jitter: float) -> float | None:
        """Record a failed attempt, and return the seconds to wait or None to stop. Jitter is between 0 and 1."""
        self._maybe_applied |= error.unknown or (error.again and error.records > 0)
        backoff = min(_FIRST_BACKOFF * 2.0 ** min(self._failures, 16), _MAX_BACKOFF)
        self._failures += 1
        pause = error.retry_after + backoff * (0.5 + jitter / 2)
        return pause if self._retryable(error) and pause <= remaining else None

    def outcome(self, error: QuireError) -> QuireError:
        """Return the error for the whole request. A write is ambiguous if any of its attempts was."""
        unknown = self._request.write is not None and self._maybe_applied and error.code not in _CONCLUSIVE_CODES
        return replace(error, unknown=unknown)

    def _retryable(self, error: QuireError) -> bool:
        if error.unknown and self._request.write == "once":
            return False
        match error.code:
            case "member_fenced":  # only a new join can succeed
                return False
            case "untrusted":  # waiting does not help, but another broker may have a valid certificate
                return self._failures < self._brokers
            case "store_failed":  # the broker will be restarted
                return self._request.long_running
            case "quota" if self._request.long_running:
                return True
            case code if code in REFUSALS:
                return error.again and self._request.retry_refusals
            case _:
                return error.again
