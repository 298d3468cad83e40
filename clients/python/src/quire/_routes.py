"""The choice of a direct route to the coordinator of a queue or group. It has no clock and does no I/O."""

import math
import re
from dataclasses import dataclass

from ._addresses import advertised_urls

# The requests of workers. The match starts with the path of the queue or group.
_ROUTED_PATH = re.compile(r"(.+/(?:queues|groups)/[^/]+)/(?:claim|settle|commit|next|heartbeat|leave)(?:\?|$)")
_COORDINATOR = re.compile(r"([\w-]{1,64})@(\S{1,259})", re.ASCII)
_MAX_SUBJECTS, _MAX_NODES = 1024, 64
# A route is checked again after this many seconds without a response, which is longer than a long poll.
_IDLE_TIME = 60
# Seconds between two checks of a node. The pause doubles while the checks or the requests fail.
_MIN_PAUSE, _MAX_PAUSE = 3, 60


@dataclass(frozen=True)
class Route:
    node: str
    url: str


@dataclass
class _Health:
    usable_until: float = -math.inf
    check_at: float = -math.inf
    pause: float = 0


class Routes:
    """The coordinators that brokers have named, and which of them the client can reach.

    A route only saves a broker from forwarding, so no request waits for one. It is used once a check without
    credentials has shown that its address leads to the named node. Threads may race here, which at worst repeats a
    check or sends a request the longer way.
    """

    def __init__(self, given: list[str], *, has_credentials: bool, pinned: bool) -> None:
        self._given, self._has_credentials, self._pinned = given, has_credentials, pinned
        self._subjects: dict[str, Route] = {}
        self._nodes: dict[Route, _Health] = {}

    def find(self, path: str) -> Route | None:
        """Return the route for a request, whether or not it is usable."""
        return self._subjects.get(match[1]) if self._subjects and (match := _ROUTED_PATH.match(path)) else None

    def is_usable(self, route: Route, now: float) -> bool:
        return now < self._health(route).usable_until

    def begin_check(self, route: Route, now: float) -> bool:
        """Return whether to check a route that is not usable."""
        health = self._health(route)
        if now < health.check_at:
            return False
        recent = now - health.check_at < _MAX_PAUSE
        health.pause = min(2 * health.pause, _MAX_PAUSE) if recent else _MIN_PAUSE
        health.check_at = now + health.pause
        return True

    def confirm(self, route: Route, now: float) -> None:
        """Record that the named node has responded."""
        self._health(route).usable_until = now + _IDLE_TIME

    def fail(self, route: Route) -> None:
        self._health(route).usable_until = -math.inf

    def learn(self, path: str, broker: str, coordinator: str, routed: bool) -> None:
        """Record the header Quire-Coordinator of a response, which is empty if the response had none."""
        match = _ROUTED_PATH.match(path)
        if match is None or (routed and coordinator == "local"):
            return
        named = _COORDINATOR.fullmatch(coordinator)
        if named is None or (url := self._url_of(named[2], broker)) is None:
            self._subjects.pop(match[1], None)
            return
        if len(self._subjects) >= _MAX_SUBJECTS:
            self._subjects = {}
        self._subjects[match[1]] = Route(named[1], url)

    def _url_of(self, address: str, broker: str) -> str | None:
        """Return the base URL for an advertised address, or None if it must not receive the client's credentials.

        A certificate for the advertised name would not show that the server belongs to the program's cluster.
        """
        for secure in advertised_urls([address]):
            url = secure if broker.startswith("https:") else "http" + secure.removeprefix("https")
            if url in self._given or not self._has_credentials or (self._pinned and url == secure):
                return url
        return None

    def _health(self, route: Route) -> _Health:
        if route not in self._nodes and len(self._nodes) >= _MAX_NODES:
            self._nodes = {}
        return self._nodes.setdefault(route, _Health())
