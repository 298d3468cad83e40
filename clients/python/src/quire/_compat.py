"""Support for older brokers."""

import re


def implied_reason(code: str, message: str) -> str:
    """Return the reason that an error's message implies, or "". Brokers up to release dae24d8e send no reason."""
    return "quota_reached" if code == "quota" and re.search(r"has reached its quota \S+: ", message) else ""


# Older brokers reject these features as invalid arguments. Their wording is released, so it no longer changes.
_REJECTIONS = {
    "record IDs for appends": r'^unknown query parameter "ids"',
    "requests for a job by its ID": r"^(there is no )?route /v1/topics/.+/queues/.+/jobs/",
    "snoozing a job": r': unknown field "snooze"$',
    "the settings max_rate and max_concurrency": r'^(unknown queue|a queue has no) setting "max[-_](rate|concurrency)"',
}


def missing_feature(code: str, message: str) -> str | None:
    """Return the feature that an error shows the broker to lack, if any."""
    if code != "invalid_argument":
        return None
    return next((feature for feature, pattern in _REJECTIONS.items() if re.search(pattern, message)), None)
