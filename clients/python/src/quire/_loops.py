"""Iteration, shared by the blocking and the asyncio API."""

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import AsyncGenerator, Callable
from typing import Generic, Self, TypeVar

from ._connection import Connection
from ._request import Line, Query, Request, parse_page, with_query

T = TypeVar("T")


class Source(ABC, Generic[T]):
    """Fetches items in batches. Only `fill` and `close` need the event loop.

    A blocking loop therefore switches threads once for each batch and not for each item, and the callbacks that
    `poll` makes run in the caller's thread.
    """

    finishes_batch = False
    """Whether a stopped loop still receives the buffered items, so that they can be committed."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self._iterated = self._stopped = False
        self._filling: asyncio.Task[bool] | None = None
        self._closing: asyncio.Task[None] | None = None

    @property
    def closed(self) -> bool:
        return self._closing is not None

    @property
    def active(self) -> bool:
        """Whether the loop should ask for another item."""
        return not self.closed and (self.finishes_batch or not self._stopped)

    def begin(self) -> None:
        if self._iterated:
            raise RuntimeError("this loop has already been iterated; create a new one, for a read at its cursor")
        self._iterated = True

    def stop(self) -> None:
        """Fetch nothing more. It does not block, and is safe in any thread and in a signal handler."""
        self._stopped = True
        if (task := self._filling) is not None and not task.done():
            task.get_loop().call_soon_threadsafe(task.cancel)

    @abstractmethod
    def poll(self) -> T | None:
        """Return the next buffered item, or None if `fill` must be called."""

    @abstractmethod
    async def _fill(self) -> bool:
        """Fetch more items. Return False at the end."""

    async def _release(self) -> None:
        """Give back what the source holds at the broker."""

    def notify(self) -> None:
        """Make the callbacks that are still due after `close`."""

    async def fill(self) -> bool:
        """Fetch more items. Return False at the end, or if the source is closed before or during the call."""
        if self.closed or self._stopped:
            return False
        task = self._filling = asyncio.create_task(self._fill())
        if self._stopped:  # by another thread, before it could see the task
            task.cancel()
        try:
            await asyncio.wait([task])
        finally:
            task.cancel()
        return not task.cancelled() and task.result()

    async def close(self) -> None:
        if self._closing is None:
            self._closing = self.connection.spawn(self._close())
        await asyncio.shield(self._closing)

    async def _close(self) -> None:
        if self._filling is not None:
            await cancel_and_wait(self._filling)
        await self._release()


async def cancel_and_wait(task: asyncio.Task[T]) -> None:
    """Cancel a task, and discard its result."""
    while not task.done():
        task.cancel()
        await asyncio.wait([task], timeout=0.1)  # httpx can swallow a cancellation that coincides with a timeout
    if not task.cancelled():
        task.exception()


class AsyncLoop(Generic[T]):
    """An iterable for one `async for` loop. Use it in `async with` to wait for its cleanup when the loop ends early."""

    def __init__(self, source: Source[T]) -> None:
        self._source = source

    async def __aiter__(self) -> AsyncGenerator[T, None]:
        source = self._source
        source.begin()
        try:
            while source.active:
                if (item := source.poll()) is not None:
                    yield item
                elif not await source.fill():
                    return
        finally:
            await self.close()

    def stop(self) -> None:
        """End the loop after its current job, batch of a group or other item, which counts as finished.

        It returns at once. Call it from another task or from a signal handler.
        """
        self._source.stop()

    async def close(self) -> None:
        """End the loop as `break` does: its current job or batch counts as unfinished."""
        await self._source.close()
        self._source.notify()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Listing(Source[T]):
    """All pages of a listing."""

    def __init__(self, connection: Connection, path: str, query: Query, decode: Callable[[Line], T]) -> None:
        super().__init__(connection)
        self._path, self._query, self._decode = path, query, decode
        self._lines: deque[Line] = deque()
        self._cursor: str | None = None

    def poll(self) -> T | None:
        return self._decode(self._lines.popleft()) if self._lines else None

    async def _fill(self) -> bool:
        if self._cursor == "":
            return False
        path = with_query(self._path, {**self._query, "from": self._cursor})
        page = await self.connection.call(Request("GET", path), parse_page)
        self._lines, self._cursor = deque(page.lines), page.cursor
        return True
