"""Errors, and their conversion from HTTP responses."""

import json
import logging
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from ._compat import implied_reason, missing_feature

log = logging.getLogger("quire")


@dataclass(eq=False)
class QuireError(Exception):
    """A request was rejected by a broker or could not be completed."""

    code: str
    """The error code, such as topic_not_found."""
    detail: str
    """The message without the code and the hint."""
    hint: str = ""
    again: bool = False
    """Whether the same request may succeed later."""
    unknown: bool = False
    """Whether a write may have been applied despite the error. If false, it was not applied."""
    records: int = 0
    """For an upload: the number of records that were stored despite the error."""
    line: int | None = None
    """For an upload: the first line that failed, counted from 1."""
    refused: list[str] = field(default_factory=list)
    """The receipts or dead-letter IDs that were rejected. The others were applied."""
    retry_after: float = 0
    """Seconds to wait before a retry, if a quota or rate limit asked for that."""
    reason: str = ""
    """A stable cause that is more precise than the code, such as object_not_found. It is empty for most errors."""

    def __post_init__(self) -> None:
        self.reason = self.reason or implied_reason(self.code, self.detail)
        super().__init__(self.code, self.detail)  # these arguments make the error picklable

    def __str__(self) -> str:
        message = f"{self.detail} ({self.code})"
        # A broker's message about a quota ends with more precise advice than the hint.
        advised = self.reason == "quota_reached"
        return f"{message}: {self.hint}" if self.hint and not advised else message


class Reject(Exception):
    """Raise this in a job's handler to dead-letter the job instead of retrying it."""


class RetryLater(Exception):
    """Raise this in a handler if the failure is not the job's fault, for example while a database is down.

    The worker waits and calls the handler again, which uses up no attempt.
    """


def describe(error: BaseException) -> str:
    """Return the type and the message of an exception from the program's code."""
    try:
        return f"{type(error).__name__}: {error}"
    except Exception:
        return type(error).__name__


def reason_of(error: BaseException) -> str:
    """Return the reason of a failed attempt. It is the error's message alone, as in the other languages' clients."""
    if isinstance(error, QuireError):
        return error.detail
    try:
        # The text of a KeyError is only the key.
        return (describe(error) if isinstance(error, KeyError) else str(error)) or type(error).__name__
    except Exception:
        return type(error).__name__


def client_closed() -> QuireError:
    return QuireError("canceled", "the client is closed")


def invalid(message: str, hint: str = "") -> QuireError:
    """Return the error for an argument that is rejected before anything is sent."""
    return QuireError("invalid_argument", message, hint)


def not_supported(feature: str, level: int = 9) -> QuireError:
    """Return the error for a feature that the broker is too old for."""
    hint = f"upgrade all brokers; this needs feature level {level}"
    return QuireError("not_supported", f"the broker does not support {feature}", hint)


def malformed() -> QuireError:
    hint = "check that the address is a broker's HTTP port, and any proxy in front of it"
    return QuireError("unavailable", "the response is incomplete or not from a broker", hint, again=True, unknown=True)


def from_problem(problem: Mapping[str, Any]) -> QuireError:
    """Convert a broker's problem document (RFC 9457)."""
    if feature := missing_feature(problem["code"], problem.get("detail") or ""):
        return not_supported(*feature)
    return QuireError(
        problem["code"],
        problem.get("detail") or problem.get("title") or "the request failed",
        problem.get("hint", ""),
        again=bool(problem.get("again")),
        unknown=problem.get("outcome") == "unknown",
        records=problem.get("records", 0),
        line=problem.get("line"),
        refused=problem.get("refused") or [],
        reason=problem.get("reason", ""),
    )


def from_response(status: int, retry_after: str, body: str) -> QuireError:
    """Convert a failed response, which may come from a proxy instead of a broker."""
    try:
        problem = json.loads(body)
    except ValueError:
        problem = None
    if isinstance(problem, dict) and isinstance(problem.get("code"), str):
        error = from_problem(problem)
        throttled = error.code == "quota"
    else:
        error, throttled = _from_proxy(status, body), status == 429
    return replace(error, retry_after=int(retry_after)) if throttled and retry_after.isdecimal() else error


_PROXY_CODES = {
    401: "login_needed",
    403: "not_permitted",
    408: "timeout",
    413: "batch_too_large",
    429: "overloaded",
    504: "timeout",
}


def _from_proxy(status: int, body: str) -> QuireError:
    quoted = re.sub(r"(?:<[^<>]*>|[\s\x00-\x1f\x7f-\x9f])+", " ", body[:4096]).strip()[:200]
    ambiguous = status >= 500 or status == 408  # the proxy may have forwarded the request first
    return QuireError(
        _PROXY_CODES.get(status, "unavailable"),
        f"HTTP status {status}: {quoted}" if quoted else f"HTTP status {status}",
        "check the address and its scheme, and any proxy in front of the broker",
        again=ambiguous or status == 429,
        unknown=ambiguous,
    )


def redact(text: str, token: str | None) -> str:
    """Remove the token, and anything that looks like a Quire token, from text that goes into an error."""
    if token is not None and len(token) >= 12:  # replacing a shorter one would garble ordinary words
        text = text.replace(token, "[token]")
    return re.sub(r"(?i)quire_(read_[\w.-]{20,}|[a-z0-9]{20,})", "[token]", text)
