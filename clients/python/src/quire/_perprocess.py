"""State that a forked process must not inherit."""

import os
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")


class PerProcess(Generic[T]):
    """A value that each process creates for itself on first use.

    It compares process IDs, because servers that fork in C do not run Python's fork hooks. It takes no lock, because
    a child would inherit that too.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._values: dict[int, T] = {}

    def get(self) -> T:
        pid = os.getpid()
        if (value := self._values.get(pid)) is None:
            value = self._values.setdefault(pid, self._create())
            self._values = {pid: value}
        return value
