"""The size of workers' log lines."""

import logging

import pytest

from quire import Reject
from quire._log import log_failure


@pytest.mark.parametrize("unit", ["x", "line\n", "\x1b"])
@pytest.mark.parametrize("kind", [ValueError, Reject])
@pytest.mark.parametrize("as_cause", [False, True])
def test_long_error_is_truncated(caplog, unit, kind, as_cause):
    error = kind("start" + unit * 100_000)
    if as_cause:
        cause, error = error, RuntimeError("short")
        error.__cause__ = cause
    log_failure(logging.getLogger("shop"), error, "j1", 1)
    assert len(caplog.text) < 25_000
    assert "start" in caplog.text
    assert "…" in caplog.text
