"""Support for older brokers."""

import re


def implied_reason(code: str, message: str) -> str:
    """Return the reason that an error's message implies, or "". Brokers up to release dae24d8e send no reason."""
    return "quota_reached" if code == "quota" and re.search(r"has reached its quota \S+: ", message) else ""
