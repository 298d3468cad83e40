"""Broker addresses and credential URLs. Errors never quote an address, which may hold a secret."""

import contextlib
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from urllib.parse import parse_qs, unquote, urlsplit

from ._errors import QuireError, invalid

_SCHEME = "quire://"
_NATIVE_PORT, _HTTP_PORT = 4600, 4680
_COPY_HINT = "use the URL exactly as `quire access create` printed it"


@dataclass(frozen=True)
class Addresses:
    urls: list[str]
    """Base URLs without a trailing slash."""
    token: str | None = field(repr=False)
    pin: str | None
    of_credentials: list[str] = field(default_factory=list)
    """The `urls` that come from a credential URL."""
    native: list[str] = field(default_factory=list)
    """The native ports of a credential URL, which also serve the HTTP API unless the broker is older."""
    spares: list[str] = field(default_factory=list)
    """Other ports at which the hosts of a credential URL may serve the HTTP API."""
    routing: bool = True
    """False if a credential URL has the parameter routing=off."""


def from_environment() -> str:
    return os.environ.get("QUIRE_URL") or os.environ.get("QUIRE_HTTP") or "http://127.0.0.1:4680"


def parse(addresses: str | Sequence[str], has_token: bool, http_port: int | None) -> Addresses:
    """Parse addresses. Without a scheme they use HTTPS if there is a token, so that it is not sent unencrypted."""
    entries = [entry.strip() for entry in ([addresses] if isinstance(addresses, str) else addresses)]
    credentials = [_credential_url(entry) for entry in entries if _is_credential_url(entry)]
    logins = {(c.token, c.pin) for c in credentials}
    if len(logins) > 1:
        raise invalid("the credential URLs have different tokens or pins", "create one client for each identity")
    token, pin = logins.pop() if logins else (None, None)
    hosts = [_host_and_port(host) for c in credentials for host in c.urls]
    native = [_base_url(f"{host}:{port}", "https") for host, port in hosts]
    http = [_base_url(f"{host}:{http_port or _HTTP_PORT}", "https") for host, _ in hosts]
    # A broker on the default native port most likely has the default HTTP port too.
    ports = zip(hosts, native, http, strict=True)
    of_credentials = [h if http_port is not None or port == _NATIVE_PORT else n for (_, port), n, h in ports]
    urls = of_credentials.copy()
    scheme = "https" if has_token or token is not None else "http"
    urls += [_base_url(item, scheme) for entry in entries if not _is_credential_url(entry) for item in _split(entry)]
    if not urls:
        raise invalid("no broker address was given", "pass one such as http://127.0.0.1:4680")
    spares = [url for url in dict.fromkeys(http + native) if url not in urls]
    routing = all(c.routing for c in credentials)
    return Addresses(list(dict.fromkeys(urls)), token, pin, of_credentials, native, spares, routing)


def advertised_urls(advertised: object) -> list[str]:
    """Convert the list of HOST:PORT that a broker advertises. The URLs always use HTTPS."""
    urls = []
    for address in advertised if isinstance(advertised, list) else ():
        if isinstance(address, str) and "/" not in address:
            with contextlib.suppress(QuireError):
                urls.append(_base_url(address, "https"))
    return urls


def _host_and_port(address: str) -> tuple[str, int]:
    match = re.fullmatch(r"(.*):(\d+)", address)
    return (address, _NATIVE_PORT) if match is None else (match[1], int(match[2]))


def token_of(text: str) -> str:
    """Return the NAME.TOKEN of a credential URL, or any other text unchanged."""
    return (_credential_url(text).token or "") if _is_credential_url(text) else text


def _is_credential_url(text: str) -> bool:
    return text.lower().startswith(_SCHEME)


def _credential_url(url: str) -> Addresses:
    authority, _, query = url[len(_SCHEME) :].partition("?")
    login, _, hosts = authority.rstrip("/").rpartition("@")
    parameters = parse_qs(query, keep_blank_values=True)
    pins = parameters.pop("pin", [])
    routing = parameters.pop("routing", ["on"])
    if routing not in (["on"], ["off"]):
        raise invalid("the URL parameter routing must be on or off")
    if parameters or len(pins) > 1 or (pins and not re.fullmatch(r"[A-Za-z0-9_-]{43}", pins[0])):
        raise invalid("the credential URL must end with one pin of 43 characters, or have no query", _COPY_HINT)
    return Addresses(_split(hosts), unquote(login) or None, pins[0] if pins else None, routing=routing == ["on"])


def _split(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


def _base_url(address: str, default_scheme: str) -> str:
    hint = "use the form https://HOST:PORT, and pass a token with the option `token`"
    try:
        url = urlsplit(address if "://" in address else f"{default_scheme}://{address}")
        valid = bool(url.hostname) and url.port != 0 and address.isprintable() and " " not in address
    except ValueError:
        valid = False
    if not valid:
        raise invalid("a broker address is not a valid URL", hint)
    if url.scheme not in ("http", "https"):
        raise invalid("a broker address must start with http://, https:// or quire://", hint)
    if "@" in url.netloc or url.query or url.fragment:
        raise invalid("a broker address must not have a user, a password, a query or a fragment", hint)
    return f"{url.scheme}://{url.netloc}{url.path.rstrip('/')}"
