"""The options of a client."""

import ssl
from collections.abc import Callable
from typing import TypedDict

from ._errors import QuireError
from ._tracing import Tracing


class Options(TypedDict, total=False):
    """Keyword arguments of Quire and AsyncQuire. Times are in seconds."""

    token: str | Callable[[], str]
    """NAME.TOKEN, a credential URL, or a function that is called in a thread for each request."""
    http_port: int
    """The HTTP port of the hosts in a quire:// URL. Default: 4680 or the URL's own ports, whichever responds."""
    ssl_context: ssl.SSLContext
    """Decides which certificates are trusted. Default: the pin of a quire:// URL, or else the system's roots."""
    request_timeout: float
    """How long a broker may be silent, before or during a response. Default: 20."""
    retry_timeout: float
    """How long a single call is retried. Keep it below the duplicate-window of your topics. Default: 60."""
    reconnect_timeout: float
    """How long live reads, groups, queue loops and watches try to reconnect. Default: no limit."""
    routing: bool
    """Whether workers send their requests directly to the coordinator of their queue or group. Default: True."""
    on_retry: Callable[[QuireError], object]
    """Called with each error that is retried. It must not block."""
    tracing: Tracing
    """Adds trace context to appended records, and wraps the handlers of `process`."""
