"""Trust in a cluster's certificate authority (CA) by the pin in a credential URL.

The ssl module cannot check a pin during a handshake. So a first connection, which sends nothing, fetches the
broker's certificate chain. The certificate that matches the pin then becomes the only root of a normal context.
"""

import base64
import hashlib
import socket
import ssl
from typing import Any

from ._errors import QuireError

REPLACED_CA_HINT = "if the cluster's CA was replaced, get the new pin from an administrator"


def _context(pin: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # only the cluster's nodes have certificates from its CA
    # The protocol `quire` selects the cluster's own certificate instead of an external one. The next names the pin, for
    # a cluster that is replacing its CA.
    context.set_alpn_protocols(["http/1.1", "quire", f"quire-pin-{pin[:12]}"])
    # httpx must not remove them. This is not a subclass, because gevent may replace SSLContext after the import.
    context.set_alpn_protocols = lambda alpn_protocols: None  # type: ignore[method-assign]
    return context


def pinned_context(authority: bytes) -> ssl.SSLContext:
    """Return a context that trusts only this CA certificate."""
    context = _context(_pin_of(authority))
    context.load_verify_locations(cadata=authority)
    return context


def fetch_authority(host: str, port: int, pin: str, timeout: float) -> bytes:
    """Return the CA certificate with this pin from a broker's chain. It blocks."""
    probe = _context(pin)
    probe.verify_mode = ssl.CERT_NONE
    with socket.create_connection((host, port), timeout) as tcp, probe.wrap_socket(tcp, server_hostname=host) as tls:
        chain = _chain(tls)
    for certificate in chain:
        if _pin_of(certificate) == pin:
            return certificate
    raise QuireError(
        "untrusted",
        "the broker's certificate is not from the CA pinned in the URL",
        f"{REPLACED_CA_HINT}; otherwise the broker belongs to another cluster, or a proxy terminates TLS; "
        "for a proxy, pass `ssl_context`",
    )


def _chain(tls: Any) -> list[bytes]:
    if hasattr(tls, "get_unverified_chain"):  # public since Python 3.13
        return list(tls.get_unverified_chain())
    return [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in tls._sslobj.get_unverified_chain() or []]


def _pin_of(certificate: bytes) -> str:
    """Return the hash of a DER certificate's SubjectPublicKeyInfo (RFC 5280, 4.1). OpenSSL has already parsed it."""
    at, _ = _element(certificate, 0)  # enter Certificate
    at, _ = _element(certificate, at)  # enter TBSCertificate
    has_version = certificate[at] == 0xA0
    for _ in range(5 + has_version):  # skip the serial number, algorithm, issuer, validity and subject
        _, at = _element(certificate, at)
    _, end = _element(certificate, at)
    return base64.urlsafe_b64encode(hashlib.sha256(certificate[at:end]).digest()).rstrip(b"=").decode()


def _element(der: bytes, at: int) -> tuple[int, int]:
    """Return the start and end of the content of the element at an offset."""
    length, start = der[at + 1], at + 2
    if length >= 0x80:
        start += length - 0x80
        length = int.from_bytes(der[at + 2 : start])
    return start, start + length
