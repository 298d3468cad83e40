"""Appending records in batches."""

import asyncio
from typing import Self, Unpack

from ._aioruntime import call_in
from ._connection import Connection
from ._errors import QuireError, client_closed
from ._newrecord import Fields, encode_line
from ._perprocess import PerProcess
from ._sender import Sender
from ._values import check_id


class _LoopResult:
    """Completes an asyncio future, also from the event loop of another thread."""

    __slots__ = ("_future",)

    def __init__(self, future: asyncio.Future[None]) -> None:
        self._future = future

    def set_result(self, result: None, /) -> None:
        self.set_exception(None)

    def set_exception(self, error: BaseException | None, /) -> None:
        future = self._future
        if future.get_loop() is not asyncio.get_running_loop():
            call_in(future.get_loop(), lambda: self.set_exception(error))
        elif future.done():  # the caller has canceled it, which does not stop the record
            pass
        elif error is None:
            future.set_result(None)
        else:
            future.set_exception(error)
            future.exception()  # flush raises the error, so asyncio need not log it for each record


class AsyncProducer:
    """Appends records in order and in batches, with one upload in flight. Retries are deduplicated."""

    def __init__(self, connection: Connection, topic: str, name: str | None) -> None:
        self._connection, self._topic = connection, topic
        if name is not None:
            check_id("a producer name", name)
        # A forked child must neither send its parent's records nor continue its sequence.
        self._senders = PerProcess(lambda: Sender(connection, topic, name))
        self._senders.get()  # producers with the same name fence each other in the order of their creation
        self._closed = False

    async def send(self, value: object, **fields: Unpack[Fields]) -> asyncio.Future[None]:
        """Queue a record, waiting if the queue is full. The future completes when a majority has it on disk."""
        line, sender = self._encode(value, fields), self._senders.get()
        if sender.backlog.full:
            await sender.wait_for_room()
        result: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        sender.backlog.add(line, _LoopResult(result))
        sender.start()
        return result

    async def flush(self) -> None:
        """Wait for all queued records. If any has failed since the last flush, raise the first error."""
        sender = self._senders.get()
        await sender.wait_until_sent()
        failure, sender.backlog.first_failure = sender.backlog.first_failure, None
        if failure is not None:
            raise failure

    async def close(self) -> None:
        """Reject further records, and flush the queued ones."""
        self._closed = self._senders.get().closed = True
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
        if self._connection.runtime.blocking and self._connection.runtime.closing:
            raise client_closed()
        return encode_line(value, fields, self._topic, self._connection.tracing)
