"""The log lines of workers."""

import logging
import re
import traceback
from typing import Any

from ._errors import QuireError, Reject, describe

Logger = logging.Logger | logging.LoggerAdapter[Any]

_CONTROLS = re.compile("[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def printable(text: str) -> str:
    """Escape the characters with which text from a job could forge a log line or control a terminal."""
    return _CONTROLS.sub(lambda match: repr(match[0])[1:-1], text)


def log_failure(logger: Logger, error: Exception, job_id: str, attempt: int, what: str = "attempt") -> None:
    text, details = printable(describe(error)), None
    if not isinstance(error, QuireError | Reject):
        trace = "".join(traceback.format_exception(error))
        if _CONTROLS.search(trace.replace("\n", "").replace("\t", "")) is None and text == describe(error):
            details = error
        else:  # a formatter would print the messages in the traceback unchanged
            text += "".join(f"\n  {printable(line)}" for line in trace.rstrip("\n").split("\n"))
    logger.warning("%s %d of job %s failed: %s", what, attempt, job_id, text, exc_info=details)
