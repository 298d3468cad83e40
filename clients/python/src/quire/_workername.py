"""The name under which a worker appears in the console."""

import os
import socket

_MAX_HOST_LENGTH = 60


def default_worker_name() -> str:
    """Return HOST:PID. Do not keep the result, because a fork changes it."""
    return f"{socket.gethostname()[:_MAX_HOST_LENGTH]}:{os.getpid()}"
