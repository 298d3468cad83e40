"""A limit on the requests that are in flight."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice

from ._runtime import Signal


class Gate:
    """Admits a limited number of callers, in the order of their arrival. It is safe for threads, and takes no lock."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._line: dict[Signal, None] = {}  # the admitted callers come first

    @contextmanager
    def turn(self) -> Iterator[Signal]:
        """Join the line for the duration of a block. The signal is set when the caller is admitted."""
        admitted = Signal()
        try:
            self._line[admitted] = None
            self._admit()
            yield admitted
        finally:
            self._line.pop(admitted, None)
            self._admit()

    def _admit(self) -> None:
        for admitted in islice(self._line.copy(), self._limit):
            if not admitted.is_set:
                admitted.set()
