"""The runtime of the blocking API.

A call runs in the caller's thread, on a blocking socket. A thread exists only while there is work in the background,
such as a producer's upload or a worker's extensions. Only the standard library's threads, locks and sockets are used,
so gevent turns all of it into greenlets.
"""

import atexit
import contextlib
import contextvars
import os
import sys
import threading
import weakref
from asyncio import CancelledError
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, TypeVar, cast

from ._channel import Channel, ChannelPool
from ._errors import QuireError, client_closed
from ._perprocess import PerProcess
from ._runtime import Exchange, HTTPRequest, Runtime, Signal, Task, subscribed

T = TypeVar("T")


class _Scope:
    """The cancellation state of a call or a task."""

    def __init__(self, background: bool, essential: bool = False) -> None:
        self.background, self.essential = background, essential
        self.canceled = Signal()
        self._pid = os.getpid()

    def cancel(self) -> None:
        self.canceled.set()

    def resume(self) -> None:
        """Continue after a wait, unless the work was canceled or belongs to another process."""
        if self.background:
            _halt_if_forked(self._pid)
        if self.canceled.is_set:
            self.canceled = Signal()  # as in asyncio, the cleanup that follows can wait again
            raise CancelledError


def _halt_if_forked(pid: int) -> None:
    """Greenlets survive a fork. A copy of a task must not go on, or even clean up, because its parent does both."""
    if os.getpid() != pid:
        block()


_scope = contextvars.ContextVar[_Scope]("quire_scope")


def block(*signals: Signal, timeout: float | None = None) -> None:
    """Block until one of the signals is set or the timeout passes."""
    gate = threading.Lock()
    gate.acquire()

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # another signal has released it
            gate.release()

    with subscribed(signals, wake):
        gate.acquire(timeout=-1 if timeout is None else min(timeout, threading.TIMEOUT_MAX))


def _start_task(task: Task[T], function: Callable[[], T]) -> None:
    context, pid = contextvars.copy_context(), os.getpid()

    def run() -> T:
        try:
            return context.run(function)
        finally:
            _halt_if_forked(pid)

    threading.Thread(target=task.complete, args=(run,), name="quire", daemon=True).start()


class _Resources:
    """What a client has in one process."""

    def __init__(self) -> None:
        self.channels = ChannelPool()
        self.scopes: set[_Scope] = set()
        self.essential: set[Signal] = set()

    def drive(self, work: Coroutine[Any, Any, T], scope: _Scope) -> T:
        token = _scope.set(scope)
        try:
            self.scopes.add(scope)
            work.send(None)
        except StopIteration as end:
            return cast(T, end.value)
        finally:
            self.scopes.discard(scope)
            _scope.reset(token)
        raise AssertionError("a coroutine awaited something other than its runtime")

    def finish_tasks(self) -> None:
        while pending := self.essential.copy():
            for finished in pending:
                block(finished)
            self.essential.difference_update(pending)


class ThreadRuntime(Runtime):
    """Runs coroutines without an event loop. A forked child starts without connections and tasks."""

    blocking = True

    def __init__(self) -> None:
        self._resources = PerProcess(_Resources)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in this thread."""
        if self.closed:
            work.close()
            raise client_closed()
        try:
            return self._resources.get().drive(work, _Scope(background=False))
        except CancelledError:
            raise QuireError("canceled", "the client was closed during the call", unknown=True) from None

    def spawn(self, work: Coroutine[Any, Any, T], *, essential: bool = False) -> Task[T]:
        resources, scope = self._resources.get(), _Scope(background=True, essential=essential)
        task = Task[T](scope.cancel)
        try:
            _start_task(task, lambda: resources.drive(work, scope))
        except BaseException:  # Ctrl-C may arrive after the thread has started, and the caller never gets the task
            if not essential:
                scope.cancel()
            raise
        if essential:
            _exit_hook.get().add(self)
            finished, tasks = task.finished, resources.essential
            tasks.add(finished)
            finished.subscribe(lambda: tasks.discard(finished))
        return task

    def prepare(self, work: Coroutine[Any, Any, T]) -> tuple[Callable[[], T], Callable[[], None]]:
        """Return the functions that run and cancel a task, for a caller that has a thread for it."""
        resources, scope = self._resources.get(), _Scope(background=True)
        return lambda: resources.drive(work, scope), scope.cancel

    async def run_until(self, work: Coroutine[Any, Any, object], *ends: Signal) -> bool:
        outer = _scope.get()
        inner = _Scope(outer.background, outer.essential)
        try:
            with subscribed([outer.canceled, *ends], inner.cancel):
                self._resources.get().drive(work, inner)
        except CancelledError:
            outer.resume()
            return False
        return True

    async def wait(self, *signals: Signal, timeout: float | None = None) -> bool:
        if not any(signal.is_set for signal in signals):
            scope = _scope.get()
            block(scope.canceled, *signals, timeout=timeout)
            scope.resume()
        return any(signal.is_set for signal in signals)

    async def offload(self, function: Callable[[], T], timeout: float | None = None) -> T:
        if timeout is None and not _scope.get().background:
            return function()  # Ctrl-C can interrupt it
        task = Task[T](lambda: None)
        _start_task(task, function)
        if not await self.wait(task.finished, timeout=timeout):
            raise TimeoutError
        return task.result()

    @contextlib.asynccontextmanager
    async def exchange(self, request: HTTPRequest) -> AsyncIterator[Exchange]:
        _scope.get().resume()
        channels = self._resources.get().channels
        channel = channels.acquire(request)
        try:
            # A channel cannot be interrupted until it has a socket.
            response = await self._use(channel, lambda: channel.send(request), offload=not channel.connected)
            try:
                chunks = response.iter_bytes()
                yield Exchange(
                    response,
                    lambda: self._use(channel, response.read),
                    lambda: self._use(channel, lambda: next(chunks, None)),
                )
            finally:
                response.close()
        finally:
            channels.release(request, channel)
            if self.closed:
                channels.close()

    async def _use(self, channel: Channel, operation: Callable[[], T], offload: bool = False) -> T:
        """Perform network I/O that a cancellation interrupts."""
        scope = _scope.get()
        canceled = scope.canceled
        try:
            with subscribed([canceled], channel.abort):
                return await self.offload(operation) if offload else operation()
        except BaseException:
            channel.aborted = True
            raise
        finally:
            channel.aborted |= canceled.is_set  # abort may still be running, and must not hit a later request
            scope.resume()

    def liveness(self) -> Callable[[], bool]:
        return lambda: True

    async def close(self) -> None:
        self.shut_down()

    def shut_down(self) -> None:
        """Close the client. The calls of other threads fail with `canceled`."""
        if (scope := _scope.get(None)) is not None and scope.essential:
            raise RuntimeError("a client cannot be closed in on_retry or in the callback of a future")
        self.closing, resources = True, self._resources.get()
        try:
            if not self.closed:
                resources.finish_tasks()
        finally:
            self.closed = True
            for scope in sorted(resources.scopes.copy(), key=lambda scope: scope.background):
                scope.cancel()
            resources.channels.close()


def _watch_exit() -> weakref.WeakSet[ThreadRuntime]:
    runtimes = weakref.WeakSet[ThreadRuntime]()

    def finish_tasks() -> None:
        for runtime in list(runtimes):
            runtime._resources.get().finish_tasks()

    # A process of multiprocessing runs these finalizers, but may exit without calling the functions of atexit.
    process, util = sys.modules.get("multiprocessing.process"), sys.modules.get("multiprocessing.util")
    if process is not None and util is not None and process.parent_process() is not None:
        util.Finalize(None, finish_tasks, exitpriority=0)
    return runtimes


_exit_hook = PerProcess(_watch_exit)
"""The clients that have started essential tasks in this process."""


@atexit.register
def _close_all() -> None:
    for runtime in list(_exit_hook.get()):
        runtime.shut_down()
