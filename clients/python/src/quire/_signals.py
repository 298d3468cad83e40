"""Stopping workers on SIGTERM and SIGINT."""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from ._runtime import Signal

# Signal handlers belong to the process, so all workers of the main thread share them.
_workers: set[Signal] = set()
_previous: dict[int, Any] = {}


@contextmanager
def stop_on_signals(stopping: Signal) -> Iterator[None]:
    """Set a flag at the first signal during a block, if this is the main thread. A second one has its usual effect."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    try:
        _workers.add(stopping)
        for number in (signal.SIGTERM, signal.SIGINT):
            if (previous := signal.getsignal(number)) not in (_handle, signal.SIG_IGN, None):
                _previous[number] = previous
                signal.signal(number, _handle)
        yield
    finally:
        _workers.discard(stopping)
        if not _workers:
            _restore()


def _handle(number: int, frame: FrameType | None) -> None:
    # A program that handles SIGTERM itself, as a web server does, must still learn of both signals.
    previous = _previous.get(number) if callable(_previous.get(signal.SIGTERM)) else None
    _restore()
    for stopping in _workers.copy():
        stopping.set()
    if callable(previous):
        previous(number, frame)


def _restore() -> None:
    while _previous:
        number, previous = _previous.popitem()
        if signal.getsignal(number) is _handle:
            signal.signal(number, previous)
