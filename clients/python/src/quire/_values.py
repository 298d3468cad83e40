"""Conversions of the caller's arguments: bytes, durations, times and IDs."""

import json
import math
import re
import time
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta

from ._errors import invalid

Bytes = str | bytes | bytearray | memoryview
"""Text is stored as UTF-8."""
Duration = float | timedelta | str
"""Seconds, or text such as 500ms, 30s or 7d."""
Start = str | datetime | timedelta
"""start, end, a cursor, a time, or a duration ago."""
Settings = Mapping[str, str | int | bool]

_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION_PART = r"(\d+(?:\.\d*)?|\.\d+)([nuµm]?s|[mhd])"


def to_bytes(what: str, value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"{what} must be str or bytes, got {type(value).__name__}")


def encode_value(value: object) -> bytes:
    """Return the bytes to store: text and bytes unchanged, and everything else as JSON."""
    if isinstance(value, str | bytes | bytearray | memoryview):
        return to_bytes("a value", value)
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()


def encode_settings(settings: Settings) -> dict[str, str]:
    return {name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in settings.items()}


def _parse_duration(text: str) -> float | None:
    if not re.fullmatch(f"(?:{_DURATION_PART})+", text):
        return None
    return sum(float(amount) * _UNITS[unit] for amount, unit in re.findall(_DURATION_PART, text))


def seconds(what: str, duration: Duration) -> float:
    value: float | None
    if isinstance(duration, str):
        value = 0 if duration == "0" else _parse_duration(duration)
    else:
        value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if value is None or not 0 <= value < math.inf:
        raise invalid(f"{what} must be seconds, a timedelta or text such as 500ms or 7d, got {duration!r}")
    return value


def duration_text(what: str, duration: Duration) -> str:
    """Format a duration for the broker. It rounds up, because 0 means "never" for a TTL."""
    return f"{math.ceil(round(seconds(what, duration) * 1000, 6))}ms"


def readable_duration(duration: float) -> str:
    """Format seconds as the broker and the other clients do: 200ms, 1.5s, 1m30s or 1h0m0s."""
    if duration < 1:
        return f"{duration * 1000:g}ms"
    minutes, rest = divmod(round(duration, 3), 60)
    hours, minutes = divmod(int(minutes), 60)
    return f"{f'{hours}h' if hours else ''}{f'{minutes}m' if hours or minutes else ''}{rest:g}s"


def time_text(moment: datetime) -> str:
    """Format a time for the broker. As in the standard library, a time without a zone is local."""
    return moment.astimezone().isoformat()


def start_text(start: Start) -> str:
    if isinstance(start, timedelta):
        return duration_text("start", start)
    if isinstance(start, datetime):
        return time_text(start)
    if not isinstance(start, str):  # a number could be a Unix time or seconds ago
        raise TypeError(f"start must be text, a datetime or a timedelta, got {start!r}")
    return start


def anchor_start(start: Start) -> Callable[[], str]:
    """Return a function that yields `from` for each attempt at a reader's first request.

    The broker resolves `end` and durations when a request arrives, so an unchanged retry would skip the records that
    were appended in the meantime. A retry therefore reaches back further by the time that has passed.
    """
    text = start_text(start)
    ago = 0 if text == "end" else _parse_duration(text)
    first_attempt: float | None = None

    def current() -> str:
        nonlocal first_attempt
        if ago is None or first_attempt is None:
            first_attempt = time.monotonic()
            return text
        return duration_text("start", ago + time.monotonic() - first_attempt)

    return current


def check_id(what: str, text: str) -> str:
    """Reject an ID that would not reach the broker unchanged, which could make two different IDs equal."""
    if (
        not isinstance(text, str)
        or not 0 < len(text.encode()) <= 255
        or re.search(r'^[ "]|[ "]$|[\x00-\x1f\x7f]', text)
    ):
        raise invalid(
            f"{what} must be text of 1 to 255 bytes, without control characters "
            f"and without a space or quote at either end, got {text!r}"
        )
    return text
