"""The choice of the broker for the next request."""

import math
from dataclasses import replace

from ._addresses import Addresses, advertised_urls
from ._errors import QuireError

# The cluster's addresses are fetched again after this many seconds, and after each move to another broker.
_REFRESH_INTERVAL = 300


class Brokers:
    """The addresses that the program gave, and spare ones: other ports of their hosts, and the cluster's other nodes.

    A spare address may be unreachable from here, for example behind a load balancer or a port mapping. So only one of
    them is tried after each round of the given addresses. Threads may race here, which at worst skips an address.
    """

    def __init__(self, addresses: Addresses, verifies_certificates: bool) -> None:
        self.given = addresses.urls
        self.current = self.given[0]
        self._addresses, self._verified = addresses, verifies_certificates
        self._spares = addresses.spares
        self._refreshed = -math.inf

    def is_spare(self, url: str) -> bool:
        return url not in self.given

    def move_on(self, failed: str) -> None:
        """Choose another broker. Concurrent requests that fail on the same one move on once, not once each."""
        if failed != self.current:
            return
        spares = self._spares
        if self.is_spare(failed):
            self.current = self.given[0]
        elif failed == self.given[-1] and spares:
            self.current, self._spares = spares[0], [*spares[1:], spares[0]]
        else:
            self.current = self.given[(self.given.index(failed) + 1) % len(self.given)]
        if self.current != failed:
            self._refreshed = -math.inf

    def soften(self, url: str, error: QuireError) -> QuireError:
        """Make an error transient if it only shows that an address that the program did not choose is of no use."""
        stranger = error.code == "untrusted" and self.is_spare(url)
        # The native port of an older broker responds with a plain error page.
        no_api = error.code == "unavailable" and (self.is_spare(url) or url in self._addresses.native)
        return replace(error, code="unavailable", again=True) if stranger or no_api else error

    def begin_refresh(self, url: str, now: float) -> bool:
        """Return whether to ask this broker for the addresses of the others.

        The token will be sent to them, so they are accepted only from a broker whose certificate was verified.
        """
        trusted = self._verified and (url in self._addresses.of_credentials or self.is_spare(url))
        if not trusted or now - self._refreshed < _REFRESH_INTERVAL:
            return False
        self._refreshed = now
        return True

    def refresh_failed(self) -> None:
        self._refreshed = -math.inf

    def learn(self, advertised: object) -> None:
        """Replace the spares with the HTTP addresses that a broker listed, of which its own is the first."""
        urls = advertised_urls(advertised)
        spares = dict.fromkeys([*urls[1:], *self._addresses.native, *urls[:1]])
        self._spares = [url for url in spares if self.is_spare(url)]
