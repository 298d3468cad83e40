"""The log lines of workers."""

import logging
import re
import traceback
from typing import Any

from ._errors import QuireError, Reject, describe

Logger = logging.Logger | logging.LoggerAdapter[Any]

_CONTROLS = re.compile("[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
_MAX_TEXT = 2048
_MAX_TRACE = 16384


def printable(text: str) -> str:
    """Truncate text from a job, and escape the characters that could forge a log line or control a terminal."""
    if len(text) > _MAX_TEXT:
        text = text[:_MAX_TEXT] + "…"
    return _CONTROLS.sub(lambda match: repr(match[0])[1:-1], text)


def _printable_trace(trace: str) -> str:
    """Indent and escape a traceback. A long one keeps both ends, which have the first cause and the last error."""
    text = "".join(f"\n  {printable(line)}" for line in trace.rstrip("\n").split("\n"))
    if len(text) > _MAX_TRACE:
        return f"{text[: _MAX_TRACE // 2]}\n  …{text[-_MAX_TRACE // 2 :]}"
    return text


def log_failure(logger: Logger, error: Exception, job_id: str, attempt: int, what: str = "attempt") -> None:
    text, details = printable(describe(error)), None
    if not isinstance(error, QuireError | Reject):
        trace = "".join(traceback.format_exception(error))
        harmless = len(trace) <= _MAX_TRACE and _CONTROLS.search(trace.replace("\n", "").replace("\t", "")) is None
        if harmless and text == describe(error):
            details = error
        else:  # a formatter would print the messages in the traceback unchanged
            text += _printable_trace(trace)
    logger.warning("%s %d of job %s failed: %s", what, attempt, job_id, text, exc_info=details)
