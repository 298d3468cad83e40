"""Retries and failover between brokers."""

import asyncio
import json
import math
import random
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from dataclasses import replace
from typing import Any, TypeVar

import httpx

from . import _addresses
from ._errors import QuireError, from_problem, invalid, log, malformed
from ._options import Options
from ._request import Request
from ._retry import RetryState
from ._sse import Event, EventParser
from ._transport import Transport

T = TypeVar("T")

# A broker sends a comment on an idle event stream at this interval, in seconds.
_EVENT_KEEP_ALIVE = 15
# An event stream that stayed open for this many seconds counts as a success, which resets the backoff.
_STABLE_STREAM_AGE = 1
_MAX_WARNED_TOPICS = 1000


class Connection:
    """Sends requests to one of several brokers, and moves to the next one after a failure."""

    def __init__(self, addresses: str | Sequence[str] | None, options: Options) -> None:
        if unknown := options.keys() - Options.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self._request_timeout = options.get("request_timeout", 20)
        self._retry_timeout = options.get("retry_timeout", 60)
        self._reconnect_timeout = options.get("reconnect_timeout", math.inf)
        if not (self._request_timeout > 0 and self._retry_timeout >= 0 and self._reconnect_timeout >= 0):
            raise invalid("request_timeout must be positive, and the other timeouts must not be negative")
        given = _addresses.from_environment() if addresses is None else addresses
        parsed = _addresses.parse(given, "token" in options, options.get("http_port", 4680))
        self.tracing = options.get("tracing")
        self._on_retry = options.get("on_retry")
        self._urls = parsed.urls
        self._transport = Transport(parsed, options, self._request_timeout)
        self._current = 0
        # Until a broker has responded, the addresses may be wrong, so even loops stop after retry_timeout.
        self._reached = False
        self._warned: set[str] = set()
        self._pending: set[asyncio.Task[None]] = set()

    @property
    def address(self) -> str:
        """The base URL of the broker that gets the next request."""
        return self._urls[self._current]

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start work that close must wait for, such as sending queued records or leaving a group."""
        task = asyncio.create_task(work)
        self._pending.add(task)
        task.add_done_callback(self._pending.discard)
        return task

    async def close(self) -> None:
        # A loop that was left with `break` is closed by the event loop's finalizer hook, two iterations later.
        for _ in range(3):
            await asyncio.sleep(0)
        while self._pending:
            await asyncio.wait(self._pending)
        await self._transport.close()

    async def send(self, request: Request) -> httpx.Response:
        return await self.call(request, lambda response: response)

    async def call(self, request: Request | Callable[[], Request], parse: Callable[[httpx.Response], T]) -> T:
        """Send a request and parse its response. A function is called to build each attempt.

        The body is parsed inside the retry loop, so a response that is cut is retried like one that never arrived.
        """
        build = request if callable(request) else lambda: request
        attempt = build()
        state = self._start(attempt)
        while True:
            broker = self._current
            try:
                async with self._transport.open(self._urls[broker], attempt) as response:
                    self._reached = True
                    await response.aread()
                result = parse(response)
            except QuireError as error:
                failure = error
            except (ValueError, LookupError):
                failure = malformed()
            else:
                self._check_duplicate_window(attempt, response)
                return result
            await self._wait_or_raise(failure, broker, attempt, state)
            attempt = build()

    async def events(self, build: Callable[[], Request]) -> AsyncGenerator[list[Event], None]:
        """Follow server-sent events. The function builds the request that resumes the stream."""
        state = self._start(build())
        while True:
            request, broker, opened = replace(build(), wait=_EVENT_KEEP_ALIVE), self._current, math.inf
            failure = QuireError("unavailable", "the broker closed the event stream", again=True)
            try:
                async with self._transport.open(self._urls[broker], request) as response:
                    self._reached, opened, parser = True, time.monotonic(), EventParser()
                    async for chunk in response.aiter_bytes():
                        events = parser.push(chunk)
                        yield [event for event in events if event.type != "error"]
                        if events and events[-1].type == "error":
                            raise from_problem(json.loads(events[-1].data))
            except QuireError as error:
                failure = error
            if time.monotonic() - opened >= _STABLE_STREAM_AGE:
                state = self._start(request)
            await self._wait_or_raise(failure, broker, request, state)

    def _start(self, request: Request) -> RetryState:
        return RetryState(request, len(self._urls), time.monotonic())

    async def _wait_or_raise(self, error: QuireError, broker: int, request: Request, state: RetryState) -> None:
        limit = self._reconnect_timeout if request.long_running and self._reached else self._retry_timeout
        deadline = state.started + (request.wait if self._reached else 0) + min(limit, request.timeout)
        remaining = deadline - time.monotonic()
        pause = state.backoff(error, remaining, random.random())
        # Concurrent requests that fail on the same broker move on by one broker, not by one each.
        if self._current == broker and (pause is not None or error.again):
            self._current = (broker + 1) % len(self._urls)
        if pause is None:
            raise state.outcome(error) from error.__cause__
        log.debug("retrying in %.2f s: %s", pause, error)
        if self._on_retry is not None:
            self._on_retry(error)
        before = time.time()  # the monotonic clock may stop while the machine is suspended
        await asyncio.sleep(pause)
        if request.write is not None and time.time() - before > remaining + self._request_timeout:
            raise state.outcome(error)  # the broker may have forgotten the message ID, so a retry could write twice

    def _check_duplicate_window(self, request: Request, response: httpx.Response) -> None:
        window = response.headers.get("Quire-Duplicate-Window")
        if window is None or request.topic is None or request.topic in self._warned:
            return
        if len(self._warned) == _MAX_WARNED_TOPICS:
            self._warned.clear()
        self._warned.add(request.topic)
        log.warning(
            "topic %s had to drop message IDs early, and detects duplicates for only %s s", request.topic, window
        )
