"""Iteration, shared by the blocking and the asyncio API."""

import os
import threading
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import AsyncGenerator, Callable
from typing import Generic, Self, TypeVar

from ._connection import Connection
from ._request import Line, Query, Request, parse_page, with_query
from ._runtime import Signal, Task

T = TypeVar("T")


class Source(ABC, Generic[T]):
    """Fetches items in batches. `fill` and `close` run as tasks, so that `stop` and Ctrl-C interrupt only waits.

    `poll` and the callbacks that it makes run in the caller's thread.
    """

    finishes_batch = False
    """Whether a stopped loop still receives the buffered items, so that they can be committed."""
    reports_reason = False
    """Whether `close` tells the broker why the loop ended, from `exception` and `place`."""

    def __init__(self, connection: Connection) -> None:
        self.connection, self.runtime = connection, connection.runtime
        self.ending = Signal()
        """Set by `stop` and `close`."""
        self.closed = False
        self.exception: BaseException | None = None
        self.place = ""
        self._pid: int | None = None
        self._stopped = False
        # It orders the starts of the two tasks, and is reentrant for signal handlers.
        self._starting = threading.RLock()
        self._filling: Task[bool] | None = None
        self._closing: Task[None] | None = None

    @property
    def active(self) -> bool:
        """Whether the loop should ask for another item."""
        return not self.closed and (self.finishes_batch or not self._stopped)

    @property
    def inherited(self) -> bool:
        """Whether the loop began before a fork. Its jobs and its membership then belong to the parent."""
        return self._pid is not None and self._pid != os.getpid()

    def begin(self) -> None:
        if self._pid is not None:
            raise RuntimeError("this loop has already been iterated; create a new one, for a read at its cursor")
        self._pid, self._starting = os.getpid(), threading.RLock()  # gevent may have patched the locks meanwhile

    def stop(self) -> None:
        """Fetch nothing more. It does not block, and is safe in any thread and in a signal handler."""
        self._stopped = True
        self.ending.set()
        if (task := self._filling) is not None:
            task.cancel()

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
        if self.inherited:
            raise RuntimeError("a loop cannot continue after fork; create a new one in the child process")
        with self._starting:
            if self.closed or self._stopped:
                return False
            task = self._filling = self.runtime.spawn(self._fill())
        try:
            if self.ending.is_set:  # by another thread or a signal handler, before it could cancel the task
                task.cancel()
            await self.runtime.wait(task.finished)
        finally:
            task.cancel()
        return not task.canceled and task.result()

    async def close(self) -> None:
        if self.inherited:
            return
        with self._starting:
            if self._closing is None:
                self.closed = True
                self.ending.set()
                self._closing = self.runtime.spawn(self._close(), essential=True)
        await self.runtime.join(self._closing)

    def cancel_close(self) -> None:
        """Stop the cleanup that `close` has started."""
        if self._closing is not None:
            self._closing.cancel()

    async def _close(self) -> None:
        if self._filling is not None:
            await self.runtime.cancel_and_wait(self._filling)
        await self._release()


class AsyncLoop(Generic[T]):
    """An iterable for one `async for` loop. Use it in `async with` to wait for its cleanup when the loop ends early."""

    def __init__(self, source: Source[T]) -> None:
        self._source = source
        self._close_at_exit = False

    async def __aiter__(self) -> AsyncGenerator[T, None]:
        source, deferred = self._source, False
        source.begin()
        try:
            while source.active:
                if (item := source.poll()) is not None:
                    yield item
                elif not await source.fill():
                    return
        except GeneratorExit:
            # Python does not show a generator the exception that ended its loop, but `async with` gets it next.
            deferred = self._close_at_exit
            raise
        finally:
            if not deferred:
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
        self._close_at_exit = self._source.reports_reason
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._source.exception = error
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
