"""The machinery of the blocking API, which derives its methods from those of the asyncio API."""

import functools
import inspect
import os
import sys
from collections.abc import Callable, Coroutine, Generator
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from ._loops import AsyncLoop
from ._reading import AsyncReading
from ._records import Record
from ._threadruntime import ThreadRuntime

A = TypeVar("A")
T = TypeVar("T")
P = ParamSpec("P")


class Loop(Generic[T]):
    """An iterable for one `for` loop. It cleans up when the loop ends, also by `break` or an exception."""

    def __init__(self, runtime: ThreadRuntime, inner: AsyncLoop[A], convert: Callable[[A], T]) -> None:
        self._runtime, self._source, self._convert = runtime, inner._source, convert
        self._close_at_exit = False

    def __iter__(self) -> Generator[T, None, None]:
        source, convert, deferred = self._source, self._convert, False
        source.begin()
        try:
            while source.active:
                if (item := source.poll()) is not None:
                    yield convert(item)
                elif not self._runtime.run(source.fill()):
                    return
        except GeneratorExit:
            # Python does not show a generator the exception that ended its loop, but `with` gets it next. Without
            # `with`, only the line at which the loop was left is known.
            if (frame := inspect.currentframe()) is not None and (caller := frame.f_back) is not None:
                source.place = f"{os.path.basename(caller.f_code.co_filename)}:{caller.f_lineno}"
            deferred, frame, caller = self._close_at_exit, None, None
            raise
        finally:
            if not deferred:
                self.close()

    def stop(self) -> None:
        """End the loop after its current job, batch of a group or other item, which counts as finished.

        It returns at once. Call it from another thread or from a signal handler.
        """
        self._source.stop()

    def close(self) -> None:
        """End the loop as `break` does: its current job or batch counts as unfinished."""
        if not self._runtime.closed and not sys.is_finalizing():
            self._runtime.run(self._source.close())
        self._source.notify()

    def __enter__(self) -> Self:
        self._close_at_exit = self._source.reports_reason
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._source.exception = error
        self.close()


class Reading(Loop[Record]):
    """The records of a topic. After a failure it reconnects without skipping or repeating a record."""

    def __init__(self, runtime: ThreadRuntime, inner: AsyncReading) -> None:
        super().__init__(runtime, inner, lambda record: record)
        self._inner = inner

    @property
    def cursor(self) -> str:
        """The position after the last record that the loop received. Pass it as `start` to resume there."""
        return self._inner.cursor


class Wrapper(Generic[A]):
    """The blocking form of an asyncio object. The functions below derive its methods, with their types and docs."""

    def __init__(self, runtime: ThreadRuntime, inner: A) -> None:
        self._runtime, self._inner = runtime, inner


def _like(method: Callable[..., object], wrapper: T) -> T:
    functools.update_wrapper(wrapper, method, assigned=("__name__", "__doc__"))  # type: ignore[arg-type]
    return wrapper


def blocking(method: Callable[Concatenate[A, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Wrapper[A], P], T]:
    """Derive a method that waits for a coroutine."""

    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._runtime.run(method(self._inner, *args, **kwargs))

    return _like(method, call)


R = TypeVar("R")


def wrapping(
    method: Callable[Concatenate[A, P], R], wrap: Callable[[ThreadRuntime, R], T]
) -> Callable[Concatenate[Wrapper[A], P], T]:
    """Derive a method that returns the blocking form of a handle."""

    def call(self: Wrapper[A], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(self._runtime, method(self._inner, *args, **kwargs))

    return _like(method, call)


def looping(method: Callable[Concatenate[A, P], AsyncLoop[T]]) -> Callable[Concatenate[Wrapper[A], P], Loop[T]]:
    """Derive a method that returns a blocking loop."""
    return wrapping(method, lambda runtime, inner: Loop(runtime, inner, lambda item: item))
