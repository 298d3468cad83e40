"""The runtime of the asyncio API."""

import asyncio
import contextlib
import ssl
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from typing import Any, TypeVar

import httpx

from ._perprocess import PerProcess
from ._runtime import MAX_IDLE_CONNECTIONS, Exchange, HTTPRequest, Runtime, Signal, Task, subscribed

T = TypeVar("T")


def call_in(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    """Call a function soon in an event loop, from any thread or signal handler. A closed loop ignores it."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(function)


class _LoopResources:
    """The connections and essential tasks of a client in one event loop. No other loop can use them."""

    def __init__(self) -> None:
        self.clients: dict[ssl.SSLContext, httpx.AsyncClient] = {}
        self.essential: set[asyncio.Task[Any]] = set()

    async def finish_tasks(self) -> None:
        # A loop that was left with `break` is closed by the event loop's finalizer hook, two iterations later.
        for _ in range(3):
            await asyncio.sleep(0)
        while self.essential:
            await asyncio.wait(self.essential)

    async def close_connections(self) -> None:
        while self.clients:
            await self.clients.popitem()[1].aclose()


async def _close_at_end(resources: _LoopResources, owner: weakref.ref["AsyncioRuntime"]) -> AsyncGenerator[None, None]:
    """Free the resources when the event loop shuts down or the client is dropped.

    asyncio has no hook for either, but closes a suspended asynchronous generator in both cases.
    """
    try:
        yield
    finally:
        await resources.finish_tasks()
        if (runtime := owner()) is not None:
            runtime._loops.get().pop(asyncio.get_running_loop(), None)
        await resources.close_connections()


class AsyncioRuntime(Runtime):
    """Runs in the caller's event loop. Several loops may use it, one after another or in different threads."""

    blocking = False

    def __init__(self) -> None:
        self._loops = PerProcess(dict[asyncio.AbstractEventLoop, tuple[_LoopResources, AsyncGenerator[None, None]]])

    def _resources(self) -> _LoopResources:
        loops, loop = self._loops.get(), asyncio.get_running_loop()
        if loop not in loops:
            for other in loops.copy():
                if other.is_closed():  # without shutting down its generators
                    loops.pop(other, None)
            resources = _LoopResources()
            guard = _close_at_end(resources, weakref.ref(self))
            with contextlib.suppress(StopIteration):
                guard.asend(None).send(None)  # runs it to its yield
            loops[loop] = resources, guard
        return loops[loop][0]

    def spawn(self, work: Coroutine[Any, Any, T], *, essential: bool = False) -> Task[T]:
        inner = asyncio.create_task(work)

        def cancel() -> None:
            if not inner.done():
                call_in(inner.get_loop(), inner.cancel)

        task = Task[T](cancel)
        inner.add_done_callback(lambda _: task.complete(inner.result))
        if essential:
            tasks = self._resources().essential
            tasks.add(inner)
            inner.add_done_callback(tasks.discard)
        return task

    async def wait(self, *signals: Signal, timeout: float | None = None) -> bool:
        if not any(signal.is_set for signal in signals):
            loop, woken = asyncio.get_running_loop(), asyncio.Event()
            timer = None if timeout is None else loop.call_later(timeout, woken.set)
            try:
                with subscribed(signals, lambda: call_in(loop, woken.set)):
                    await woken.wait()
            finally:
                if timer is not None:
                    timer.cancel()
        return any(signal.is_set for signal in signals)

    async def offload(self, function: Callable[[], T], timeout: float | None = None) -> T:
        return await asyncio.wait_for(asyncio.to_thread(function), timeout)

    @contextlib.asynccontextmanager
    async def exchange(self, request: HTTPRequest) -> AsyncIterator[Exchange]:
        clients = self._resources().clients
        if (client := clients.get(request.tls)) is None:
            # The number of connections has no limit, because each long poll holds one.
            limits = httpx.Limits(max_connections=None, max_keepalive_connections=MAX_IDLE_CONNECTIONS)
            client = clients[request.tls] = httpx.AsyncClient(verify=request.tls, limits=limits)
        response = await client.send(request.build(client), stream=True)
        try:
            chunks = response.aiter_bytes()
            yield Exchange(response, response.aread, lambda: anext(chunks, None))
        finally:
            await response.aclose()

    def liveness(self) -> Callable[[], bool]:
        loop = asyncio.get_running_loop()
        return lambda: loop.is_running()

    async def close(self) -> None:
        self.closing, resources = True, self._resources()
        await resources.finish_tasks()
        self.closed = True
        await resources.close_connections()
        self._loops.get().clear()  # the other event loops then close their connections
