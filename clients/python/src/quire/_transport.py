"""Single attempts at requests: TLS, the token, timeouts and network errors."""

import re
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx

from . import _addresses, _cluster
from ._errors import QuireError, client_closed, from_response, redact
from ._options import Options
from ._perprocess import PerProcess
from ._pin import REPLACED_CA_HINT, fetch_authority, pinned_context
from ._request import Request
from ._runtime import Exchange, HTTPRequest, Runtime
from ._version import __version__

# An upload gets one more timeout period for each this many bytes.
_BYTES_PER_TIMEOUT = 1 << 20


class Transport:
    def __init__(self, runtime: Runtime, addresses: _addresses.Addresses, options: Options, timeout: float) -> None:
        self._runtime = runtime
        self._token = options.get("token", addresses.token)
        self._pin = addresses.pin
        self._ssl_context = options.get("ssl_context")
        self._timeout = timeout
        self._cluster = _cluster.ClusterPin(addresses.urls)
        self._authority: bytes | None = None
        self._contexts = PerProcess(dict[object, ssl.SSLContext])  # another thread may hold their locks at a fork

    @property
    def verifies_certificates(self) -> bool:
        return self._ssl_context is None or self._ssl_context.verify_mode == ssl.CERT_REQUIRED

    @asynccontextmanager
    async def open(self, url: str, request: Request, connect_timeout: float) -> AsyncIterator[Exchange]:
        """Yield a successful response whose body is not read yet. Failures, also of the body, raise QuireError."""
        token = None if request.anonymous else await self._current_token()
        fields = {"User-Agent": f"quire-python/{__version__}", **request.headers}
        if token is not None:
            fields["Authorization"] = f"Bearer {token}"
        if (cluster := self._cluster.id) is not None:
            fields[_cluster.HEADER] = cluster
        headers = [(name.encode(), value.encode()) for name, value in fields.items()]
        silence = min(self._timeout, request.timeout)
        connect, upload = min(silence, connect_timeout), silence * (1 + len(request.body or b"") / _BYTES_PER_TIMEOUT)
        timeout = httpx.Timeout(silence, connect=connect, write=upload, read=request.wait + upload)
        sent = False
        try:
            tls = await self._context(url, connect)
            if self._runtime.closed:
                raise client_closed()
            sent = True
            http = HTTPRequest(request.method, url, request.path, request.body, headers, timeout, tls)
            async with self._runtime.exchange(http) as exchange:
                response = exchange.response
                if not request.anonymous:
                    self._cluster.record(url, response.headers.get(_cluster.HEADER), response.is_success)
                if not response.is_success:
                    body = redact((await exchange.read()).decode(errors="replace"), token)
                    raise from_response(response.status_code, response.headers.get("Retry-After", ""), body)
                yield exchange
        except (httpx.RequestError, OSError) as error:
            self._cluster.record(url, None, succeeded=False)
            # The original exception holds the request, including the token.
            raise _network_error(error, url, token, sent) from None

    async def _context(self, url: str, timeout: float) -> ssl.SSLContext:
        if self._ssl_context is not None:
            return self._ssl_context
        secure = url.startswith("https:")
        # Contexts and connections that were created before gevent patched the sockets would block all its greenlets.
        contexts, key = self._contexts.get(), (secure, socket.socket)
        if key not in contexts:
            contexts.setdefault(key, await self._new_context(url, secure, timeout))
        return contexts[key]

    async def _new_context(self, url: str, secure: bool, timeout: float) -> ssl.SSLContext:
        if not secure:
            return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # it is never used, and loading the roots is slow
        if (pin := self._pin) is None:
            return ssl.create_default_context()
        if self._authority is None:
            host, port = httpx.URL(url).host, httpx.URL(url).port or 443
            self._authority = await self._runtime.offload(lambda: fetch_authority(host, port, pin, timeout))
        return pinned_context(self._authority)

    async def _current_token(self) -> str | None:
        token = self._token
        if token is None:
            return None
        if callable(token):
            try:
                token = await self._runtime.offload(token, self._timeout)
            except Exception as error:
                raise QuireError("login_needed", f"the token function failed: {error!r}", again=True) from error
        text = _addresses.token_of(token.strip()) if isinstance(token, str) else ""
        if not re.fullmatch(r"[\x20-\x7e]+", text):
            hint = "use the NAME.TOKEN that `quire access create` printed"
            raise QuireError("login_needed", "the token must be one non-empty line of ASCII text", hint)
        return text


def _network_error(error: Exception, url: str, token: str | None, sent: bool) -> QuireError:
    broker, reason = redact(url, token), redact(str(error) or type(error).__name__, token)
    if "CERTIFICATE_VERIFY_FAILED" in reason:
        hint = "use the URL that `quire access create` printed, or pass an ssl_context that trusts `quire access ca`"
        hint = f"{REPLACED_CA_HINT}; otherwise {hint}"
        return QuireError("untrusted", f"the TLS certificate of {broker} is not trusted: {reason}", hint)
    hint = "check the address, and that the broker runs with --http"
    if "WRONG_VERSION_NUMBER" in reason or "RECORD_LAYER_FAILURE" in reason:
        hint = "start the address with http:// if the broker runs without TLS"
    unknown = sent and not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
    return QuireError("unavailable", f"the request to {broker} failed: {reason}", hint, again=True, unknown=unknown)
