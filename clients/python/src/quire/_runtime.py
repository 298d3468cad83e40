"""What the client's logic needs from its environment: tasks, waiting and HTTP.

The logic is written once, as coroutines that await only a Runtime. With asyncio (_aioruntime.py) they suspend as usual.
In the blocking API (_threadruntime.py) each wait blocks instead, so a coroutine runs to its end in the thread that
started it, and there is no event loop. Tasks may then run in parallel, so the state that they share must be safe for
threads. Both runtimes cancel a task by raising CancelledError at its next wait.
"""

import ssl
from abc import ABC, abstractmethod
from asyncio import CancelledError
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, cast

import httpx

T = TypeVar("T")

MAX_IDLE_CONNECTIONS = 64


class Signal:
    """A flag that is set once. It takes no lock, so any thread and any signal handler may set it."""

    def __init__(self) -> None:
        self.is_set = False
        self._callbacks: set[Callable[[], object]] = set()

    def set(self) -> None:
        self.is_set = True
        for callback in self._callbacks.copy():
            callback()

    def subscribe(self, callback: Callable[[], object]) -> None:
        """Call a function when the flag is set, or now if it is. It must not block, and may be called twice."""
        self._callbacks.add(callback)
        if self.is_set:
            callback()

    def unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.discard(callback)


@contextmanager
def subscribed(signals: Iterable[Signal], callback: Callable[[], object]) -> Iterator[None]:
    try:
        for signal in signals:
            signal.subscribe(callback)
        yield
    finally:
        for signal in signals:
            signal.unsubscribe(callback)


class Task(Generic[T]):
    """Work that runs in the background. Any thread may cancel it."""

    def __init__(self, cancel: Callable[[], object]) -> None:
        self.cancel = cancel
        self.finished = Signal()
        self.error: BaseException | None = None
        self._result: T | None = None

    @property
    def done(self) -> bool:
        return self.finished.is_set

    @property
    def canceled(self) -> bool:
        return isinstance(self.error, CancelledError)

    def result(self) -> T:
        """Return the result of a finished task, or raise its error."""
        if self.error is not None:
            raise self.error
        return cast(T, self._result)

    def complete(self, outcome: Callable[[], T]) -> None:
        """Finish the task with the result or the exception of a function."""
        try:
            self._result = outcome()
        except BaseException as error:
            self.error = error
        self.finished.set()


@dataclass
class HTTPRequest:
    method: str
    base_url: str
    path: str
    body: bytes | None
    headers: list[tuple[bytes, bytes]]
    timeout: httpx.Timeout
    tls: ssl.SSLContext

    def build(self, client: httpx.Client | httpx.AsyncClient) -> httpx.Request:
        url = self.base_url + self.path
        return client.build_request(self.method, url, content=self.body, headers=self.headers, timeout=self.timeout)


@dataclass
class Exchange:
    """A response whose body has not been read yet."""

    response: httpx.Response
    read: Callable[[], Awaitable[bytes]]
    """Reads the whole body."""
    next_chunk: Callable[[], Awaitable[bytes | None]]
    """Reads the next part of the body, or returns None at its end."""


class Runtime(ABC):
    """The tasks and connections of one client."""

    blocking: bool
    """Whether this is the runtime of the blocking API."""
    closing = False
    """Whether close has been called. Cleanup may still be running."""
    closed = False
    """Whether requests are rejected."""

    @abstractmethod
    def spawn(self, work: Coroutine[Any, Any, T], *, essential: bool = False) -> Task[T]:
        """Start a task. `close` waits for essential ones, such as sending queued records or leaving a group."""

    @abstractmethod
    async def wait(self, *signals: Signal, timeout: float | None = None) -> bool:
        """Wait until one of the signals is set. Return False if the timeout passes first."""

    @abstractmethod
    async def offload(self, function: Callable[[], T], timeout: float | None = None) -> T:
        """Call a function that blocks. After a timeout or a cancellation, it is left running."""

    @abstractmethod
    def exchange(self, request: HTTPRequest) -> AbstractAsyncContextManager[Exchange]:
        """Send a request. Failures raise the exceptions of httpx."""

    @abstractmethod
    def liveness(self) -> Callable[[], bool]:
        """Return a new function that reports whether tasks that are started here can still make progress."""

    @abstractmethod
    async def close(self) -> None:
        """Wait for the essential tasks, and close the connections."""

    async def sleep(self, seconds: float) -> None:
        await self.wait(timeout=max(seconds, 0))

    async def join(self, task: Task[T]) -> T:
        """Return a task's result. If the caller is canceled, the task continues."""
        await self.wait(task.finished)
        return task.result()

    async def run_until(self, work: Coroutine[Any, Any, object], *ends: Signal) -> bool:
        """Run a coroutine, and cancel it when one of the signals is set. Return whether it finished."""
        task = self.spawn(work)
        try:
            await self.wait(task.finished, *ends)
        finally:
            await self.cancel_and_wait(task)
        if not task.canceled:
            task.result()
        return not task.canceled

    async def cancel_and_wait(self, task: Task[T]) -> None:
        while not task.done:
            task.cancel()
            await self.wait(task.finished, timeout=0.1)  # httpx can swallow a cancellation that meets a timeout
