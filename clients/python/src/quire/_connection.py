"""Retries and failover between brokers."""

import json
import math
import random
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import replace
from typing import TypeVar

import httpx

from . import _addresses
from ._brokers import Brokers
from ._errors import QuireError, from_problem, invalid, log, malformed
from ._options import Options
from ._request import Request, parse_object
from ._retry import RetryState, retried_calls
from ._routeguard import RouteGuard
from ._routes import Route, Routes
from ._runtime import Exchange, Runtime, Signal
from ._sse import Event, EventParser
from ._transport import Transport

T = TypeVar("T")

# A broker sends a comment on an idle event stream at this interval, in seconds.
_EVENT_KEEP_ALIVE = 15
# An event stream that stayed open for this many seconds counts as a success, which resets the backoff.
_STABLE_STREAM_AGE = 1
_MAX_WARNED_TOPICS = 1000
# Seconds for connecting to a spare address or a route, and for asking a broker for such addresses.
_SPARE_TIMEOUT = 3


class Connection:
    """Sends requests to one of several brokers, and moves to the next one after a failure."""

    def __init__(self, runtime: Runtime, addresses: str | Sequence[str] | None, options: Options) -> None:
        if unknown := options.keys() - Options.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        self.request_timeout = options.get("request_timeout", 20)
        self.retry_timeout = options.get("retry_timeout", 60)
        self.reconnect_timeout = options.get("reconnect_timeout", math.inf)
        if not (self.request_timeout > 0 and self.retry_timeout >= 0 and self.reconnect_timeout >= 0):
            raise invalid("request_timeout must be positive, and the other timeouts must not be negative")
        given = _addresses.from_environment() if addresses is None else addresses
        parsed = _addresses.parse(given, "token" in options, options.get("http_port"))
        self.tracing = options.get("tracing")
        self._on_retry = options.get("on_retry")
        self.runtime = runtime
        self._transport = Transport(runtime, parsed, options, self.request_timeout)
        self._brokers = Brokers(parsed, self._transport.verifies_certificates)
        self._routing = parsed.routing and options.get("routing", True)
        own_tls = "ssl_context" in options  # it may hold a client certificate, and replaces the pin
        self._routes = Routes(
            parsed.urls,
            has_credentials=own_tls or "token" in options or parsed.token is not None,
            pinned=parsed.pin is not None and not own_tls,
        )
        self._guard = RouteGuard(runtime, self._responds)
        # Until a broker has responded, the addresses may be wrong, so even loops stop after retry_timeout.
        self._reached = False
        self._warned: set[str] = set()

    @property
    def address(self) -> str:
        """The base URL of the broker that gets the next request."""
        return self._brokers.current

    async def send(self, request: Request) -> httpx.Response:
        return await self.call(request, lambda response: response)

    async def call(self, request: Request | Callable[[], Request], parse: Callable[[httpx.Response], T]) -> T:
        """Send a request and parse its response. A function is called to build each attempt.

        The body is parsed inside the retry loop, so a response that is cut is retried like one that never arrived.
        """
        build = request if callable(request) else lambda: request
        attempt = build()
        state, retried, ended = self._start(attempt), retried_calls.get(), Signal()
        may_route = True
        try:
            while True:
                async with self._turn(attempt, state):
                    route = self._choose_route(attempt) if may_route else None
                    broker = await self._choose(attempt) if route is None else route.url
                    try:
                        return await self._attempt(broker, route, attempt, parse)
                    except QuireError as error:
                        failure = error
                    if route is not None and self._brokers.soften(broker, failure).again:
                        self._routes.fail(route)
                        may_route = False  # the route may pass its next check, and fail this request again
                if retried is not None and attempt.wait == 0 and not attempt.long_running:
                    retried.add(ended)
                await self._wait_or_raise(failure, broker, attempt, state)
                attempt = build()
        finally:
            ended.set()
            if retried is not None:
                retried.discard(ended)

    @asynccontextmanager
    async def _turn(self, request: Request, state: RetryState) -> AsyncIterator[None]:
        """Pass the request's gate for one attempt. A request that pauses between attempts holds up no other."""
        if request.gate is None:
            yield
            return
        with request.gate.turn() as admitted:
            if not await self.runtime.wait(admitted, timeout=max(self.retry_timeout, self.request_timeout)):
                detail = "the request was not sent, because the broker has not responded to earlier ones"
                raise state.outcome(QuireError("unavailable", detail, "check `quire cluster status`", again=True))
            yield

    async def _attempt(
        self, broker: str, route: Route | None, request: Request, parse: Callable[[httpx.Response], T]
    ) -> T:
        try:
            if route is None:
                response = await self._fetch(self._open(broker, request))
            else:
                response = await self._guard.run(route, request, lambda: self._fetch(self._open_route(route, request)))
            result = parse(response)
        except (ValueError, LookupError):
            raise malformed() from None
        self._check_duplicate_window(request, response)
        if route is not None and self._routes.is_usable(route, now := time.monotonic()):
            self._routes.confirm(route, now)
        if self._routing:
            coordinator = response.headers.get("Quire-Coordinator", "")
            self._routes.learn(request.path, broker, coordinator, routed=route is not None)
        return result

    async def _fetch(self, opening: AbstractAsyncContextManager[Exchange]) -> httpx.Response:
        async with opening as exchange:
            self._reached = True
            await exchange.read()
        return exchange.response

    def _choose_route(self, request: Request) -> Route | None:
        """Return a usable route for a request. One that is not usable is checked in the background."""
        route, now = self._routes.find(request.path), time.monotonic()
        if route is None or self._routes.is_usable(route, now):
            return route
        if self._routes.begin_check(route, now):
            self.runtime.spawn(self._check_route(route))
        return None

    async def _check_route(self, route: Route) -> None:
        if await self._responds(route):
            self._routes.confirm(route, time.monotonic())

    async def _responds(self, route: Route) -> bool:
        """Return whether a route's address leads to its node."""
        check = Request("GET", "/healthz", timeout=_SPARE_TIMEOUT, anonymous=True)
        try:
            response = await self._fetch(self._open(route.url, check))
        except QuireError:
            return False
        return bool(response.headers.get("Quire-Node") == route.node)

    async def events(self, build: Callable[[], Request]) -> AsyncGenerator[list[Event], None]:
        """Follow server-sent events. The function builds the request that resumes the stream."""
        state = self._start(build())
        while True:
            request = replace(build(), wait=_EVENT_KEEP_ALIVE)
            broker, opened = await self._choose(request), math.inf
            failure = QuireError("unavailable", "the broker closed the event stream", again=True)
            try:
                async with self._open(broker, request) as exchange:
                    self._reached, opened, parser = True, time.monotonic(), EventParser()
                    while (chunk := await exchange.next_chunk()) is not None:
                        events = parser.push(chunk)
                        yield [event for event in events if event.type != "error"]
                        if events and events[-1].type == "error":
                            raise from_problem(json.loads(events[-1].data))
            except QuireError as error:
                failure = error
            if time.monotonic() - opened >= _STABLE_STREAM_AGE:
                state = self._start(request)
            await self._wait_or_raise(failure, broker, request, state)

    def _open(self, broker: str, request: Request) -> AbstractAsyncContextManager[Exchange]:
        return self._transport.open(broker, request, _SPARE_TIMEOUT if self._brokers.is_spare(broker) else math.inf)

    def _open_route(self, route: Route, request: Request) -> AbstractAsyncContextManager[Exchange]:
        request = replace(request, headers={**request.headers, "Quire-Node": route.node})
        return self._transport.open(route.url, request, _SPARE_TIMEOUT)  # a blocking connect cannot be interrupted

    async def _choose(self, request: Request) -> str:
        """Return the broker for an attempt. From time to time, first ask it for the addresses of the others."""
        broker = self._brokers.current
        # A request with a timeout of its own, such as a heartbeat, must not be delayed.
        if request.timeout == math.inf and self._brokers.begin_refresh(broker, time.monotonic()):
            try:
                async with self._open(broker, Request("GET", "/v1/whoami", timeout=_SPARE_TIMEOUT)) as exchange:
                    await exchange.read()
                self._brokers.learn(parse_object(exchange.response)["http"])
            except (QuireError, ValueError, LookupError) as error:  # the request itself reports what matters
                if isinstance(error, QuireError) and error.again:
                    self._brokers.refresh_failed()
        return broker

    def _start(self, request: Request) -> RetryState:
        return RetryState(request, len(self._brokers.given), time.monotonic())

    async def _wait_or_raise(self, error: QuireError, broker: str, request: Request, state: RetryState) -> None:
        error = self._brokers.soften(broker, error)
        if not self._brokers.is_spare(broker):
            state.last_given_error = error
        limit = self.reconnect_timeout if request.long_running and self._reached else self.retry_timeout
        deadline = state.started + (request.wait if self._reached else 0) + min(limit, request.timeout)
        remaining = deadline - time.monotonic()
        pause = state.backoff(error, remaining, random.random())
        if pause is not None or error.again:
            self._brokers.move_on(broker)
        if pause is None:
            if error.code == "unavailable" and state.last_given_error is not None:
                error = state.last_given_error  # the program may never have heard of a spare address
            raise state.outcome(error) from error.__cause__
        log.debug("retrying in %.2f s: %s", pause, error)
        if self._on_retry is not None:
            self._on_retry(error)
        before = time.time()  # the monotonic clock may stop while the machine is suspended
        if await self.runtime.wait(*filter(None, [request.until]), timeout=pause):
            raise state.outcome(error)
        if request.write is not None and time.time() - before > remaining + self.request_timeout:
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
