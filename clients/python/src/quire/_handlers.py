"""The two ways to run a program's handlers and callbacks: in threads, and in asyncio tasks."""

import asyncio
import inspect
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from ._runtime import Runtime, Signal, Task
from ._threadruntime import ThreadRuntime, block

COROUTINE_MISUSE = "the handler returns a coroutine or generator, which would never run; for coroutines use AsyncQuire"


class HandlerMisuseError(TypeError):
    """The handler cannot work on any job, so the worker stops instead of using up the attempts of all of them."""


def call_blocking(function: Callable[[], object]) -> None:
    """Call the code of a program that uses the blocking API."""
    result = function()
    if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        getattr(result, "close", lambda: None)()
        raise HandlerMisuseError(COROUTINE_MISUSE)


class Handlers(Protocol):
    def start(self, function: Callable[[], object]) -> Task[None]:
        """Start a call of the program's code."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task[None]:
        """Start a task of the client in the same way."""

    def owns_thread(self) -> bool:
        """Report whether the current thread is one for the program's blocking code."""

    def close(self) -> None:
        """Free what is idle. Running calls are left alone."""


class HandlerTasks:
    """Runs each call in an asyncio task, and awaits its result if it is awaitable."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    def start(self, function: Callable[[], object]) -> Task[None]:
        async def call() -> None:
            try:
                if inspect.isawaitable(result := function()):
                    await result
            except SystemExit as error:  # it would stop the event loop
                raise RuntimeError(f"the handler raised {error!r}") from error
            except asyncio.CancelledError as error:
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    raise
                raise RuntimeError(f"the handler awaited something that was canceled: {error!r}") from error

        return self._runtime.spawn(call())

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task[None]:
        return self._runtime.spawn(work)

    def owns_thread(self) -> bool:
        return False

    def close(self) -> None:
        pass


class _Slot:
    """Where an idle thread receives its next call, or None to exit."""

    def __init__(self) -> None:
        self.filled = Signal()
        self.call: tuple[Task[None], Callable[[], object]] | None = None


class HandlerThreads:
    """Runs calls in daemon threads, so that a hung handler cannot keep the process alive.

    The threads are reused, because handlers keep database connections in thread-local storage.
    """

    def __init__(self, runtime: ThreadRuntime) -> None:
        self._runtime = runtime
        self._threads: set[int] = set()
        self._idle: list[_Slot] = []
        self._closed = False

    def start(self, function: Callable[[], object]) -> Task[None]:
        task = Task[None](lambda: None)  # a thread cannot be canceled
        try:
            slot = self._idle.pop()
        except IndexError:
            slot = _Slot()
            threading.Thread(target=self._serve, args=(slot,), name="quire-handler", daemon=True).start()
        slot.call = task, function
        slot.filled.set()
        return task

    def spawn(self, work: Coroutine[Any, Any, None]) -> Task[None]:
        run, cancel = self._runtime.prepare(work)
        task = self.start(run)
        task.cancel = cancel
        return task

    def owns_thread(self) -> bool:
        return threading.get_ident() in self._threads

    def close(self) -> None:
        self._closed = True
        for slot in self._idle.copy():
            slot.filled.set()

    def _serve(self, slot: _Slot) -> None:
        def call(function: Callable[[], object]) -> None:
            try:
                call_blocking(function)
            finally:
                slot.call, slot.filled = None, Signal()
                self._idle.append(slot)  # before the task finishes, so that the next job gets this thread

        self._threads.add(threading.get_ident())
        block(slot.filled)
        while slot.call is not None:
            task, function = slot.call
            task.complete(lambda: call(function))  # noqa: B023 (it is called at once)
            if not self._closed:
                block(slot.filled)
        self._threads.discard(threading.get_ident())
