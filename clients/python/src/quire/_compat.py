"""Support for older brokers."""

import re


def implied_reason(code: str, message: str) -> str:
    """Return the reason that an error's message implies, or "". Brokers up to release dae24d8e send no reason."""
    return "quota_reached" if code == "quota" and re.search(r"has reached its quota \S+: ", message) else ""


_UNKNOWN_SETTING = r"^(unknown queue|a queue has no) setting "

# Older brokers reject these features as invalid arguments. Their wording is released, so it no longer changes.
# Each has the feature level that introduced it.
_REJECTIONS = {
    ("record IDs for appends", 9): r'^unknown query parameter "ids"',
    ("requests for a job by its ID", 9): r"^(there is no )?route /v1/topics/.+/queues/.+/jobs/",
    ("snoozing a job", 9): r': unknown field "snooze"$',
    ("the settings max_rate and max_concurrency", 9): _UNKNOWN_SETTING + r'"max[-_](rate|concurrency)"',
    ("the setting max_backoff", 10): _UNKNOWN_SETTING + r'"max[-_]backoff"',
    ("a default delay for a nack", 10): r': unknown field "default_delay"$',
}


def missing_feature(code: str, message: str) -> tuple[str, int] | None:
    """Return the feature that an error shows the broker to lack, if any, and its level."""
    if code != "invalid_argument":
        return None
    return next((feature for feature, pattern in _REJECTIONS.items() if re.search(pattern, message)), None)


def rejects_field(code: str, message: str) -> bool:
    """Report whether a broker did not know a field of the request's body. It has then changed nothing."""
    return code == "invalid_argument" and re.search(r': unknown field "\w+"$', message) is not None
