"""Blocking HTTP connections that another thread can interrupt."""

import contextlib
import importlib
import os
import socket
import ssl
import time
import weakref
from collections import deque
from typing import Any

import httpx

from ._runtime import MAX_IDLE_CONNECTIONS, HTTPRequest

# The first request would import these, perhaps in a background thread. A fork at that moment would leave the import's
# lock held in the child for ever.
for _module in ("httpcore", "encodings.idna"):
    importlib.import_module(_module)

# httpx does not reuse a connection that has been idle for longer, in seconds.
_MAX_IDLE_TIME = 5


class Channel:
    """An httpx client that serves one request at a time, so that the socket of that request is known."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self._client = httpx.Client(verify=tls)
        self._socket: socket.socket | None = None
        self._pid = os.getpid()
        self.aborted = False
        self.idle_since = 0.0
        _channels.add(self)

    @property
    def connected(self) -> bool:
        return self._socket is not None and self._socket.fileno() >= 0

    def send(self, request: HTTPRequest) -> httpx.Response:
        built = request.build(self._client)
        built.extensions["trace"] = self._trace
        return self._client.send(built, stream=True)

    def abort(self) -> None:
        """Make the current request fail at once. The broker sees the connection close, and ends a long poll."""
        self.aborted = True
        if (sock := self._socket) is not None and self._pid == os.getpid():  # a child would hit its parent
            with contextlib.suppress(OSError):
                # SSLSocket.shutdown would first turn off the encryption, while another thread may be sending.
                base: Any = super(ssl.SSLSocket, sock) if isinstance(sock, ssl.SSLSocket) else sock
                base.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the descriptor. It sends nothing, so a forked child does not disturb its parent's connection."""
        self._client.close()

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            self._socket = info["return_value"].get_extra_info("socket")
            if self._pid != os.getpid():
                raise ConnectionAbortedError("the connection belongs to the parent process")
            if self.aborted:
                self.abort()


_channels = weakref.WeakSet[Channel]()


def _close_inherited_sockets() -> None:
    """Under gevent, requests in flight continue in a forked child, and would read their parent's responses."""
    for channel in list(_channels):
        if channel._socket is not None:
            channel._socket.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited_sockets)


class ChannelPool:
    """The idle channels of a client. It takes no lock, and closes them when it is dropped."""

    def __init__(self) -> None:
        self._idle: dict[object, deque[Channel]] = {}
        weakref.finalize(self, _close_idle, self._idle, 0)

    def acquire(self, request: HTTPRequest) -> Channel:
        _close_idle(self._idle, _MAX_IDLE_TIME)
        try:
            return self._channels(request).pop()
        except IndexError:
            return Channel(request.tls)

    def release(self, request: HTTPRequest, channel: Channel) -> None:
        channels = self._channels(request)
        if channel.aborted or not channel.connected or len(channels) >= MAX_IDLE_CONNECTIONS:
            channel.close()
        else:
            channel.idle_since = time.monotonic()
            channels.append(channel)

    def close(self) -> None:
        _close_idle(self._idle, 0)

    def _channels(self, request: HTTPRequest) -> deque[Channel]:
        return self._idle.setdefault((request.base_url, request.tls), deque())


def _close_idle(idle: dict[object, deque[Channel]], age: float) -> None:
    oldest = time.monotonic() - age
    for channels in idle.copy().values():
        with contextlib.suppress(IndexError):  # it is empty, or another thread has just emptied it
            while channels[0].idle_since <= oldest:
                channels.popleft().close()
