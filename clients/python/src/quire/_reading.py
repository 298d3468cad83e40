"""Reading a topic as a stream."""

from collections import deque

from ._connection import Connection
from ._loops import AsyncLoop, Source
from ._records import GapHandler, Record, report_gap
from ._request import POLL_WAIT, Line, Page, Query, Request, parse_record_page, with_query
from ._values import Start, anchor_start, start_text


class Stream(Source[Record]):
    """Reads with long polls, each of which continues at the cursor of the previous one."""

    def __init__(
        self, connection: Connection, path: str, start: Start, query: Query, until_end: bool, on_gap: GapHandler | None
    ) -> None:
        super().__init__(connection)
        self.cursor = start_text(start)
        self._path, self._query, self._until_end, self._on_gap = path, query, until_end, on_gap
        self._page: Page | None = None
        self._lines: deque[Line] = deque()

    def poll(self) -> Record | None:
        while self._page is not None and self._lines:
            line = self._lines.popleft()
            if line["type"] == "record":
                self.cursor = line.get("cursor", self.cursor) if self._lines else self._page.cursor
                return Record(line)
            if line["type"] == "gap":
                report_gap(line, self._on_gap)
        return None

    async def _fill(self) -> bool:
        if self._page is None:
            # The first request does not wait, so that a relative start becomes a cursor at once.
            start = anchor_start(self.cursor)
            self._page = await self.connection.call(lambda: self._request(start(), 0), parse_record_page)
        else:
            self.cursor = self._page.cursor
            if self._until_end and self._page.at_end:
                return False
            request = self._request(self.cursor, 0 if self._until_end else POLL_WAIT)
            self._page = await self.connection.call(request, parse_record_page)
        self._lines = deque(self._page.lines)
        return True

    def _request(self, start: str, wait: int) -> Request:
        path = with_query(self._path, {"from": start, "wait": f"{wait}s", **self._query})
        headers = {"Accept": "application/x-ndjson; cursors=each"}
        return Request("GET", path, headers=headers, wait=wait, long_running=not self._until_end)


class AsyncReading(AsyncLoop[Record]):
    """The records of a topic. After a failure it reconnects without skipping or repeating a record."""

    def __init__(self, stream: Stream) -> None:
        super().__init__(stream)
        self._stream = stream

    @property
    def cursor(self) -> str:
        """The position after the last record that the loop received. Pass it as `start` to resume there."""
        return self._stream.cursor
