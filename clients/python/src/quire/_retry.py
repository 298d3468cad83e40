"""The retry policy. It has no clock or timer of its own."""

from dataclasses import replace

from ._errors import QuireError
from ._request import Request

_FIRST_BACKOFF, _MAX_BACKOFF = 0.05, 2.0

# With these codes, a broker would have rejected every earlier attempt too, or would now have returned its result.
_CONCLUSIVE_CODES = ("condition_failed", "sum_overflow", "record_too_large")


class RetryState:
    """Decides whether and when a failed request is retried."""

    def __init__(self, request: Request, brokers: int, started: float) -> None:
        self.started = started
        self._request = request
        self._brokers = brokers
        self._failures = 0
        self._maybe_applied = False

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
            case _:
                return error.again
