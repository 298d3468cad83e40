"""Following the changes of a cache or a counter."""

import json
from collections import deque
from collections.abc import AsyncGenerator, Callable
from typing import TypeVar

from ._connection import Connection
from ._loops import Source
from ._records import Change, GapHandler, from_wire, report_gap
from ._request import Line, Request
from ._sse import Event

T = TypeVar("T")


class Watch(Source[Change[T]]):
    """Follows server-sent events, and resumes after the last one when it reconnects."""

    def __init__(
        self, connection: Connection, path: str, retained: bool, on_gap: GapHandler | None, decode: Callable[[Line], T]
    ) -> None:
        super().__init__(connection)
        self._path, self._retained, self._on_gap, self._decode = path, retained, on_gap, decode
        self._stream: AsyncGenerator[list[Event], None] | None = None
        self._events: deque[Event] = deque()
        # The broker sends no ID before a snapshot is complete, and sends a snapshot only to a request without an ID.
        self._last_id: str | None = None
        self._needs_snapshot = False

    def poll(self) -> Change[T] | None:
        while self._events and not self._needs_snapshot:
            event = self._events.popleft()
            self._last_id = event.id or self._last_id
            if event.type == "change":
                return self._change(json.loads(event.data))
            if event.type == "gap":
                if self._on_gap is not None or not self._retained:
                    report_gap(json.loads(event.data), self._on_gap)
                self._needs_snapshot = self._retained
        return None

    def _change(self, line: Line) -> Change[T]:
        if line.get("type") in ("resync-begin", "resync-end"):
            return Change(line["type"])
        key = from_wire(line.get("key") or "")
        if line.get("type") == "deleted" or line.get("deleted"):
            return Change("deleted", key)
        return Change("put", key, self._decode(line))

    async def _fill(self) -> bool:
        if self._needs_snapshot:
            await self._release()
            self._stream, self._last_id, self._needs_snapshot = None, None, False
        if self._stream is None:
            self._stream = self.connection.events(self._request)
        self._events = deque(await anext(self._stream))
        return True

    async def _release(self) -> None:
        if self._stream is not None:
            await self._stream.aclose()

    def _request(self) -> Request:
        headers = {"Accept": "text/event-stream"}
        if self._last_id is not None:
            headers["Last-Event-ID"] = self._last_id
        return Request("GET", self._path, headers=headers, long_running=True)
