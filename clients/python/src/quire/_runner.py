"""The machinery of the blocking API, which runs the asyncio client in a background thread.

The protocol is thus implemented once, and heartbeats and lease extensions continue while the caller's thread is busy.
"""

import asyncio
import atexit
import concurrent.futures
import functools
import os
import threading
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from ._errors import QuireError
from ._loops import AsyncLoop
from ._reading import AsyncReading
from ._records import Record

A = TypeVar("A")
T = TypeVar("T")
P = ParamSpec("P")


def wait_for(future: concurrent.futures.Future[T]) -> T:
    try:
        return future.result()
    except concurrent.futures.CancelledError:
        raise QuireError("canceled", "the client was closed during the call", unknown=True) from None


class Runner:
    """An event loop in a thread that starts on first use. `shut_down` runs in it when it is closed or at exit."""

    def __init__(self, shut_down: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._shut_down = shut_down
        self._lock = threading.RLock()  # reentrant for signal handlers
        self._started: tuple[asyncio.AbstractEventLoop, threading.Thread] | None = None
        self._pid = 0
        self.closed = False

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self.closed:
                raise QuireError("canceled", "the client is closed")
            if self._started is None:
                loop = asyncio.new_event_loop()
                self._started = loop, threading.Thread(target=loop.run_forever, name="quire", daemon=True)
                self._pid = os.getpid()
                self._started[1].start()
                atexit.register(self.close)
            if self._pid != os.getpid():
                raise RuntimeError("a Quire client cannot be used after fork; create a new one in the child process")
            return self._started[0]

    def submit(self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        try:
            loop = self.loop
            if self._started is not None and threading.current_thread() is self._started[1]:
                raise RuntimeError("a Quire client cannot be used in on_retry or in the callback of a future")
        except BaseException:
            work.close()
            raise
        return asyncio.run_coroutine_threadsafe(work, loop)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine and wait for it. Ctrl-C cancels it."""
        future = self.submit(work)
        try:
            return wait_for(future)
        finally:
            future.cancel()

    def close(self) -> None:
        if self.closed or self._started is None or self._pid != os.getpid():
            self.closed = True
            return
        loop, thread = self._started
        atexit.unregister(self.close)
        stopped = self.submit(self._stop())
        self.closed = True
        stopped.result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()

    async def _stop(self) -> None:
        await self._shut_down()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)


class Loop(Generic[T]):
    """An iterable for one `for` loop. It cleans up when the loop ends, also by `break` or an exception."""

    def __init__(self, runner: Runner, inner: AsyncLoop[A], convert: Callable[[A], T]) -> None:
        self._runner, self._source, self._convert = runner, inner._source, convert

    def __iter__(self) -> Generator[T, None, None]:
        source, convert = self._source, self._convert
        source.begin()
        try:
            while source.active:
                if (item := source.poll()) is not None:
                    yield convert(item)
                elif not self._runner.run(source.fill()):
                    return
        finally:
            self.close()

    def stop(self) -> None:
        """End the loop after its current job, batch of a group or other item, which counts as finished.

        It returns at once. Call it from another thread or from a signal handler.
        """
        self._source.stop()

    def close(self) -> None:
        """End the loop as `break` does: its current job or batch counts as unfinished."""
        if not self._runner.closed:
            self._runner.run(self._source.close())
        self._source.notify()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Reading(Loop[Record]):
    """The records of a topic. After a failure it reconnects without skipping or repeating a record."""

    def __init__(self, runner: Runner, inner: AsyncReading) -> None:
        super().__init__(runner, inner, lambda record: record)
        self._inner = inner

    @property
    def cursor(self) -> str:
        """The position after the last record that the loop received. Pass it as `start` to resume there."""
        return self._inner.cursor


class Wrapper(Generic[A]):
    """The blocking form of an asyncio object. The functions below derive its methods, with their types and docs."""

    def __init__(self, runner: Runner, inner: A) -> None:
        self._runner, self._inner = runner, inner


def _like(method: Callable[..., object], wrapper: T) -> T:
    functools.update_wrapper(wrapper, method, assigned=("__name__", "__doc__"))  # type: ignore[arg-type]
    return wrapper


def blocking(method: Callable[Concatenate[A, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Wrapper[A], P], T]:
    """Derive a method that waits for a coroutine."""

    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._runner.run(method(self._inner, *args, **kwargs))

    return _like(method, call)


R = TypeVar("R")


def wrapping(
    method: Callable[Concatenate[A, P], R], wrap: Callable[[Runner, R], T]
) -> Callable[Concatenate[Wrapper[A], P], T]:
    """Derive a method that returns the blocking form of a handle."""

    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(self._runner, method(self._inner, *args, **kwargs))

    return _like(method, call)


def looping(method: Callable[Concatenate[A, P], AsyncLoop[T]]) -> Callable[Concatenate[Wrapper[A], P], Loop[T]]:
    """Derive a method that returns a blocking loop."""
    return wrapping(method, lambda runner, inner: Loop(runner, inner, lambda item: item))
