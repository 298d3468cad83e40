"""Single attempts at requests: TLS, the token, timeouts and network errors."""

import asyncio
import re
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx

from . import _addresses
from ._errors import QuireError, from_response, redact
from ._options import Options
from ._pin import pinned_context
from ._request import Request
from ._version import __version__

# An upload gets one more timeout period for each this many bytes.
_BYTES_PER_TIMEOUT = 1 << 20


class Transport:
    def __init__(self, addresses: _addresses.Addresses, options: Options, timeout: float) -> None:
        self._token = options.get("token", addresses.token)
        self._pin = addresses.pin
        self._ssl_context = options.get("ssl_context")
        self._timeout = timeout
        self._client: httpx.AsyncClient | None = None
        self._closed = False

    @asynccontextmanager
    async def open(self, url: str, request: Request) -> AsyncIterator[httpx.Response]:
        """Yield a successful response whose body is not read yet. Failures, also of the body, raise QuireError."""
        token = await self._current_token()
        headers = {name: value.encode() for name, value in request.headers.items()}
        if token is not None:
            headers["Authorization"] = f"Bearer {token}".encode()
        silence = min(self._timeout, request.timeout)
        upload = silence * (1 + len(request.body or b"") / _BYTES_PER_TIMEOUT)
        timeout = httpx.Timeout(silence, write=upload, read=request.wait + upload)
        sent = False
        try:
            client = await self._connect(url, silence)
            sent = True
            async with client.stream(
                request.method,
                url + request.path,
                content=request.body,
                headers=[(name.encode(), value) for name, value in headers.items()],
                timeout=timeout,
            ) as response:
                if not response.is_success:
                    body = redact((await response.aread()).decode(errors="replace"), token)
                    raise from_response(response.status_code, response.headers.get("Retry-After", ""), body)
                yield response
        except (httpx.RequestError, OSError) as error:
            # The original exception holds the request, including the token.
            raise _network_error(error, url, token, sent) from None

    async def close(self) -> None:
        self._closed = True
        if self._client is not None:
            await self._client.aclose()

    async def _connect(self, url: str, timeout: float) -> httpx.AsyncClient:
        if self._ssl_context is None and self._pin is not None:
            parsed = httpx.URL(url)
            context = await asyncio.to_thread(pinned_context, parsed.host, parsed.port or 443, self._pin, timeout)
            self._ssl_context = context
        if self._closed:
            raise QuireError("canceled", "the client is closed")
        if self._client is None:
            self._client = httpx.AsyncClient(
                verify=self._ssl_context or ssl.create_default_context(),
                headers={"User-Agent": f"quire-python/{__version__}"},
                limits=httpx.Limits(max_connections=None, max_keepalive_connections=64),  # each long poll holds one
            )
        return self._client

    async def _current_token(self) -> str | None:
        token = self._token
        if token is None:
            return None
        if callable(token):
            try:
                token = await asyncio.wait_for(asyncio.to_thread(token), self._timeout)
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
        return QuireError("untrusted", f"the TLS certificate of {broker} is not trusted: {reason}", hint)
    hint = "check the address, and that the broker runs with --http"
    if "WRONG_VERSION_NUMBER" in reason or "RECORD_LAYER_FAILURE" in reason:
        hint = "start the address with http:// if the broker runs without TLS"
    unknown = sent and not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
    return QuireError("unavailable", f"the request to {broker} failed: {reason}", hint, again=True, unknown=unknown)
