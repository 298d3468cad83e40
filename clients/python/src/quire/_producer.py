"""Appending records in batches."""

import asyncio
import secrets
import threading
import time
from typing import Self, Unpack

import httpx

from ._backlog import Backlog
from ._connection import Connection
from ._errors import QuireError
from ._newrecord import Fields, encode_line
from ._request import Request, parse_object, topic_path, write_headers
from ._values import check_id


async def upload(connection: Connection, topic: str, identity: dict[str, str], lines: list[bytes]) -> None:
    """Append encoded lines in one request. Its retries have the same identity, and are deduplicated."""

    def check(response: httpx.Response) -> None:
        if parse_object(response)["records"] != len(lines):
            raise ValueError("the response does not acknowledge all records")

    headers = {"Content-Type": "application/x-ndjson", **identity}
    path = f"{topic_path(topic)}/records"
    await connection.call(Request("POST", path, b"".join(lines), headers, write="idempotent", topic=topic), check)


class _Sequencer:
    """Numbers the records of a named producer.

    The epoch is the current time, so that a later producer fences an earlier one. Its low digits are random, because
    two producers with the same epoch would have their records taken for each other's duplicates.
    """

    _lock = threading.Lock()
    _last_epoch = 0

    def __init__(self, name: str) -> None:
        self._name = check_id("a producer name", name)
        now = time.time_ns() // 1_000_000 * 1_000_000 + secrets.randbelow(1_000_000)
        with _Sequencer._lock:
            self._epoch = _Sequencer._last_epoch = max(now, _Sequencer._last_epoch + 1)
        self._next = 0

    def identity(self, records: int) -> dict[str, str]:
        # The sequences of a failed upload are never reused, because some of its records may have been stored.
        first, self._next = self._next, self._next + records
        return {"Producer-Id": self._name, "Producer-Epoch": str(self._epoch), "Producer-Seq": str(first)}


class AsyncProducer:
    """Appends records in order and in batches, with one upload in flight. Retries are deduplicated."""

    def __init__(self, connection: Connection, topic: str, name: str | None) -> None:
        self._connection, self._topic = connection, topic
        self._sequencer = None if name is None else _Sequencer(name)
        self._backlog = Backlog()
        self._sender: asyncio.Task[None] | None = None
        self._progress = asyncio.Event()
        self._closed = False

    async def send(self, value: object, **fields: Unpack[Fields]) -> asyncio.Future[None]:
        """Queue a record, waiting if the queue is full. The future completes when a majority has it on disk."""
        line = self._encode(value, fields)
        if self._backlog.full:
            await self._wait_for_room()
        result: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._backlog.add(line, result)
        self._start()
        return result

    async def flush(self) -> None:
        """Wait for all queued records. If any has failed since the last flush, raise the first error."""
        self._start()  # Ctrl-C may have come between queuing a record and starting the sender
        while self._sender is not None:
            await asyncio.wait([self._sender])
        failure, self._backlog.first_failure = self._backlog.first_failure, None
        if failure is not None:
            raise failure

    async def close(self) -> None:
        """Reject further records, and flush the queued ones."""
        self._closed = True
        await self.flush()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            await self.close()
        except QuireError:  # it has been logged, and must not replace an exception such as KeyboardInterrupt
            if error is None:
                raise

    def _encode(self, value: object, fields: Fields) -> bytes:
        if self._closed:
            raise QuireError("canceled", "the producer is closed")
        return encode_line(value, fields, self._topic, self._connection.tracing)

    async def _wait_for_room(self) -> None:
        while self._backlog.full:
            self._start()
            self._progress.clear()
            await self._progress.wait()

    def _start(self) -> None:
        if self._sender is None and len(self._backlog) > 0:
            self._sender = self._connection.spawn(self._send_all())

    async def _send_all(self) -> None:
        try:
            await self._send_queued()
        finally:
            self._sender = None
        self._start()  # a thread that added a record before the line above has not started a sender

    async def _send_queued(self) -> None:
        while lines := self._backlog.next_upload():
            identity = write_headers() if self._sequencer is None else self._sequencer.identity(len(lines))
            try:
                await upload(self._connection, self._topic, identity, lines)
            except QuireError as error:
                self._backlog.failed(len(lines), error)
            except Exception as error:  # raised by the caller's on_retry
                self._backlog.failed(len(lines), QuireError("canceled", f"the upload failed: {error!r}", unknown=True))
            else:
                self._backlog.succeeded(len(lines))
            self._progress.set()
