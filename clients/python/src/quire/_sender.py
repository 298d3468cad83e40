"""The background half of a producer."""

import secrets
import threading
import time
from asyncio import CancelledError
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, replace

import httpx

from ._backlog import Backlog
from ._connection import Connection
from ._errors import QuireError, not_supported
from ._perprocess import PerProcess
from ._request import Line, Query, Request, parse_object, topic_path, with_query, write_headers
from ._runtime import Signal

# How often a waiting caller checks that the event loop of the sending task is still running, in seconds.
_OWNER_CHECK_INTERVAL = 1

_sending = ContextVar["Sender | None"]("quire_sending", default=None)


async def upload(
    connection: Connection, topic: str, identity: dict[str, str], lines: list[bytes], query: Query | None = None
) -> Line:
    """Append encoded lines in one request, and return the response. Retries have the same identity."""

    def parse(response: httpx.Response) -> Line:
        if (result := parse_object(response))["records"] != len(lines):
            raise ValueError("the response does not acknowledge all records")
        return {"repeated": "Quire-Repeated" in response.headers, **result}

    headers = {"Content-Type": "application/x-ndjson", **identity}
    path = with_query(f"{topic_path(topic)}/records", query or {})
    request = Request("POST", path, b"".join(lines), headers, write="idempotent", topic=topic)
    return await connection.call(request, parse)


async def upload_for_id(connection: Connection, topic: str, line: bytes) -> tuple[str, bool]:
    """Append one encoded line. Return the record's ID, and whether it was a duplicate."""
    result = await upload(connection, topic, write_headers(), [line], {"ids": "true"})
    if not result.get("ids"):  # release 7867cce ignores the parameter
        error = not_supported("record IDs for appends")
        raise replace(error, detail=f"the record was appended, but {error.detail}", unknown=True, records=1)
    return str(result["ids"][0]), result.get("duplicate", [result["repeated"]])[0]  # the list needs feature level 10


class _Sequencer:
    """Numbers the records of a named producer.

    The epoch is the current time, so that a later producer fences an earlier one. Its low digits are random, because
    two producers with the same epoch would have their records taken for each other's duplicates.
    """

    _lock = PerProcess(threading.Lock)
    _last_epoch = 0

    def __init__(self, name: str) -> None:
        self._name = name
        now = time.time_ns() // 1_000_000 * 1_000_000 + secrets.randbelow(1_000_000)
        with _Sequencer._lock.get():
            self._epoch = _Sequencer._last_epoch = max(now, _Sequencer._last_epoch + 1)
        self._next = 0

    def identity(self, records: int) -> dict[str, str]:
        # The sequences of a failed upload are never reused, because some of its records may have been stored.
        first, self._next = self._next, self._next + records
        return {"Producer-Id": self._name, "Producer-Epoch": str(self._epoch), "Producer-Seq": str(first)}


@dataclass
class _Upload:
    lines: list[bytes]
    identity: dict[str, str]
    started: float


class Sender:
    """Uploads a backlog in a task that exists only while there are records.

    Several callers may start a task at once, and the tasks decide which of them sends. Callers thus take no lock, so
    Ctrl-C cannot leave one locked, and a signal handler can flush. If the event loop of the sending task ends, a task
    of the next loop takes over and repeats the upload with the same identity.
    """

    def __init__(self, connection: Connection, topic: str, name: str | None) -> None:
        self._connection, self._runtime, self._topic = connection, connection.runtime, topic
        self._sequencer = None if name is None else _Sequencer(name)
        self.backlog = Backlog()
        self.closed = False
        # The task that sends and the task that is about to start, each as the function from Runtime.liveness.
        self._owner: Callable[[], bool] | None = None
        self._starting: Callable[[], bool] | None = None
        self._owner_lock = threading.Lock()
        self._upload: _Upload | None = None
        self._progress = Signal()

    @property
    def _busy(self) -> bool:
        return (owner := self._owner) is not None and owner()

    def start(self) -> None:
        """Make sure that a task sends the queued records."""
        if self._busy or len(self.backlog) == 0 or ((starting := self._starting) is not None and starting()):
            return
        try:
            self._starting = self._runtime.liveness()
            self._runtime.spawn(self._run(), essential=True)
        except BaseException:
            self._starting = None
            raise

    async def wait_for_room(self) -> None:
        await self._wait_while(lambda: self.backlog.full)

    async def wait_until_sent(self) -> None:
        await self._wait_while(lambda: len(self.backlog) > 0 or self._busy)

    async def _wait_while(self, condition: Callable[[], bool]) -> None:
        if self._runtime.blocking and _sending.get() is self:
            raise RuntimeError("a producer cannot be waited for in on_retry or in the callback of one of its futures")
        while True:
            progress = self._progress
            if not condition():
                return
            self._starting = None  # this may be a signal handler that has interrupted `start`
            self.start()
            await self._runtime.wait(progress, timeout=_OWNER_CHECK_INTERVAL)

    async def _run(self) -> None:
        self._starting, me = None, self._runtime.liveness()
        _sending.set(self)
        while len(self.backlog) > 0:  # also for a record that was added just before the ownership ended
            with self._owner_lock:
                if self._busy:
                    return
                self._owner = me
            try:
                await self._send_queued(me)
            finally:
                if self._owner is me:
                    self._owner = None
                self._notify()

    async def _send_queued(self, me: object) -> None:
        canceled = False
        while self._owner is me and len(self.backlog) > 0:
            resumed = self._upload is not None
            current = self._upload = self._upload or self._next_upload()
            try:
                error = await self._try(current, resumed)
            except CancelledError:
                # asyncio.run cancels all tasks when it ends, and waits for them. The records are sent first, unless the
                # program has already given up waiting for them.
                if canceled or self.closed or self._runtime.closing:
                    raise
                canceled = True
                continue
            if self._owner is me:
                self._upload = None
                if error is None:
                    self.backlog.succeeded(len(current.lines))
                else:
                    self.backlog.failed(len(current.lines), error)
                self._notify()

    def _next_upload(self) -> _Upload:
        lines = self.backlog.next_upload()
        identity = write_headers() if self._sequencer is None else self._sequencer.identity(len(lines))
        return _Upload(lines, identity, time.time())

    async def _try(self, current: _Upload, resumed: bool) -> QuireError | None:
        if resumed and time.time() - current.started > max(self._connection.retry_timeout, 1):
            # The broker may have forgotten the identity, so a retry could write twice.
            return QuireError("canceled", "the event loop ended during the upload", unknown=True)
        try:
            await upload(self._connection, self._topic, current.identity, current.lines)
        except QuireError as error:
            return replace(error, unknown=True) if resumed else error
        except Exception as error:  # raised by the caller's on_retry
            return QuireError("canceled", f"the upload failed: {error!r}", unknown=True)
        return None

    def _notify(self) -> None:
        progress, self._progress = self._progress, Signal()
        progress.set()
