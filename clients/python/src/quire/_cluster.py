"""Keeps a client with its cluster when one of its addresses passes to another."""

import threading
from collections import Counter
from collections.abc import Sequence

from ._perprocess import PerProcess

HEADER = "Quire-Cluster"


class ClusterPin:
    """The ID of the cluster that served the first request. A broker of another cluster rejects requests that carry it.

    The client follows a replacement of its cluster, as after a restore: when none of the given addresses leads to the
    cluster, and most lead to one other. Fewer do not suffice: one may have been reused while the others are only down.
    """

    def __init__(self, given: Sequence[str]) -> None:
        self.id: str | None = None
        self._given = set(given)
        # The given addresses that have failed since the cluster last responded, with the cluster that they led to.
        self._failed: dict[str, str | None] = {}
        self._lock = PerProcess(threading.Lock)

    def record(self, url: str, cluster: str | None, succeeded: bool) -> None:
        """Record the outcome of an attempt. Only responses of the API name a cluster, and not those of old brokers."""
        with self._lock.get():
            if self.id is None:
                self.id = cluster if succeeded else None
            elif cluster == self.id or succeeded:
                self._failed.clear()
            elif url in self._given:
                self._failed[url] = cluster
                for other, count in Counter(filter(None, self._failed.values())).items():
                    if len(self._failed) == len(self._given) and 2 * count > len(self._given):
                        self.id, self._failed = other, {}
