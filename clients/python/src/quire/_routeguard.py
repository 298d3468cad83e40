"""Interrupts the requests on a route that has stopped responding."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._errors import QuireError
from ._perprocess import PerProcess
from ._request import Request
from ._routes import Route
from ._routewatch import TICK, RouteWatch
from ._runtime import Runtime, Signal

T = TypeVar("T")


class _Watcher:
    def __init__(self) -> None:
        self.watch = RouteWatch()
        self.failed = Signal()
        self.accepting = True


class RouteGuard:
    """Runs one task for each route with pending requests, so a request needs no thread or timer of its own."""

    def __init__(self, runtime: Runtime, check: Callable[[Route], Awaitable[bool]]) -> None:
        self._runtime = runtime
        self._check = check
        self._watchers = PerProcess(dict[object, _Watcher])

    async def run(self, route: Route, request: Request, send: Callable[[], Awaitable[T]]) -> T:
        """Send a request on a route. If the route fails meanwhile, raise the same kind of error as a timeout."""
        results: list[T] = []

        async def attempt() -> None:
            results.append(await send())

        watcher = self._join(route, attempt, request)
        try:
            await self._runtime.run_until(attempt(), watcher.failed)
        finally:
            watcher.watch.remove(attempt)
        if not results:
            detail = f"the coordinator at {route.url} stopped responding"
            raise QuireError("unavailable", detail, "check `quire cluster status`", again=True, unknown=True)
        watcher.watch.responded(to_check=False)
        return results[0]

    def _join(self, route: Route, key: object, request: Request) -> _Watcher:
        # An event loop must not depend on a task of another one, which may stop.
        watchers, place = self._watchers.get(), (route, None if self._runtime.blocking else asyncio.get_running_loop())
        if (watcher := watchers.get(place)) is not None:
            watcher.watch.add(key, request)
            if watcher.accepting:
                return watcher
            watcher.watch.remove(key)
        watcher = _Watcher()
        watcher.watch.add(key, request)
        task = self._runtime.spawn(self._watch(route, watcher))
        watchers[place] = watcher
        task.finished.subscribe(lambda: watchers.pop(place, None))  # if that drops a successor, it still runs
        return watcher

    async def _watch(self, route: Route, watcher: _Watcher) -> None:
        while not watcher.failed.is_set:
            before = time.monotonic()
            await self._runtime.sleep(TICK)
            if watcher.watch.is_empty:
                watcher.accepting = False
                if watcher.watch.is_empty:  # another thread may have joined before it saw the flag
                    return
            if time.monotonic() - before > 2 * TICK:
                continue  # this process was stalled, and may not have read the responses yet
            match watcher.watch.tick():
                case "check":
                    self._runtime.spawn(self._run_check(route, watcher.watch))
                case "fail":
                    watcher.accepting = False
                    watcher.failed.set()

    async def _run_check(self, route: Route, watch: RouteWatch) -> None:
        if await self._check(route):
            watch.responded(to_check=True)
