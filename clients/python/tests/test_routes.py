"""Direct routes to the coordinator of a queue."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quire import AsyncQuire, Quire, _routeguard
from quire._request import Request
from quire._routes import Route, Routes
from quire._routewatch import RouteWatch

CLAIM = "/v1/topics/t/queues/q/claim?max=1"


class Node(ThreadingHTTPServer):
    """A broker whose queues are empty."""

    def __init__(self, node_id):
        super().__init__(("127.0.0.1", 0), Handler)
        self.id, self.coordinator, self.status, self.requests = node_id, "local", 200, []
        self.silent_on, self.closing = (), threading.Event()
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()

    def claims(self):
        return [headers for path, headers in self.requests if "/claim" in path]


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        node = self.server
        node.requests.append((self.path, self.headers))
        if any(part in self.path for part in node.silent_on):
            node.closing.wait()
            return
        self.send_response(node.status)
        self.send_header("Quire-Node", node.id)
        self.send_header("Quire-Coordinator", node.coordinator)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_POST = respond

    def log_message(self, *_):
        pass


@pytest.fixture
def nodes():
    front, back = Node("front"), Node("back")
    front.coordinator = f"back@{back.address}"
    yield front, back
    for node in front, back:
        node.closing.set()
        node.shutdown()
        node.server_close()


def claim_until(queue, done):
    deadline = time.monotonic() + 30
    while not done():
        assert time.monotonic() < deadline
        queue.claim()


def test_claims_move_to_coordinator_and_back_after_failure(nodes):
    front, back = nodes
    with Quire([f"http://{front.address}", f"http://{back.address}"], token="name.secret") as client:
        queue = client.topic("t").queue("q")
        claim_until(queue, back.claims)
        check, claim = back.requests
        assert (check[0], check[1]["Authorization"]) == ("/healthz", None)
        assert (claim[1]["Quire-Node"], claim[1]["Authorization"]) == ("back", "Bearer name.secret")

        back.status = 503
        front.requests.clear()
        queue.claim()
        queue.claim()
        assert (len(back.claims()), len(front.claims())) == (2, 2)


@pytest.fixture
def fast_ticks(monkeypatch):
    monkeypatch.setattr(_routeguard, "TICK", 0.1)


# With these options, only the route's watch can end a silent request within the time that a test allows.
PATIENT = {"request_timeout": 600}
# A paused node responds to nothing. Half-open connections lose requests, but a check on a new one succeeds.
SILENCES = pytest.mark.parametrize(("silent_on", "wait"), [(["/"], 30), (["/claim"], 0)], ids=["paused", "half-open"])


@SILENCES
def test_pending_requests_leave_silent_route(nodes, fast_ticks, silent_on, wait):
    front, back = nodes
    with ThreadPoolExecutor() as pool, Quire(front.address, **PATIENT) as client:
        queue = client.topic("t").queue("q")
        claim_until(queue, back.claims)
        back.silent_on, before = silent_on, len(front.claims())
        claims = [pool.submit(queue.claim, wait=wait) for _ in range(3)]
        assert [claim.result(20) for claim in claims] == [[], [], []]
    assert len(front.claims()) == before + 3


@SILENCES
def test_pending_asyncio_requests_leave_silent_route(nodes, fast_ticks, silent_on, wait):
    front, back = nodes

    async def main():
        async with AsyncQuire(front.address, **PATIENT) as client:
            queue = client.topic("t").queue("q")
            while not back.claims():
                await queue.claim()
            back.silent_on, before = silent_on, len(front.claims())
            assert await asyncio.gather(*(queue.claim(wait=wait) for _ in range(3))) == [[], [], []]
            assert len(front.claims()) == before + 3

    asyncio.run(asyncio.wait_for(main(), 20))


def test_long_poll_on_healthy_route_costs_one_check_in_six_ticks():
    watch, checks = RouteWatch(), []
    watch.add("poll", Request("POST", CLAIM, wait=30))
    for tick in range(1, 61):
        if (action := watch.tick()) != "wait":
            checks.append((tick, action))
            watch.responded(to_check=True)
    assert checks == [(tick, "check") for tick in range(2, 61, 6)]


def test_busy_route_is_checked_only_when_responses_stop():
    watch = RouteWatch()
    watch.add("poll", Request("POST", CLAIM, wait=30))
    for _ in range(20):
        assert watch.tick() == "wait"
        watch.responded(to_check=False)
    assert [watch.tick() for _ in range(5)] == ["wait", "check", "wait", "wait", "fail"]


def test_address_of_another_process_gets_only_check(nodes):
    front, back = nodes
    back.id = "stranger"
    with Quire(front.address) as client:
        queue = client.topic("t").queue("q")
        claim_until(queue, lambda: back.requests)
        for _ in range(10):
            queue.claim()
    assert not back.claims()


@pytest.mark.parametrize("options", [{"routing": False}, {"token": "name.secret"}])
def test_no_route_if_turned_off_or_token_would_reach_unverified_host(nodes, options):
    front, back = nodes
    with Quire(f"http://{front.address}", **options) as client:
        for _ in range(10):
            client.topic("t").queue("q").claim()
    assert not back.requests


@pytest.mark.parametrize(
    ("broker", "pinned", "url"),
    [("https://a:1", True, "https://b:1"), ("https://a:1", False, None), ("http://a:1", True, None)],
)
def test_credentials_follow_route_only_under_pin(broker, pinned, url):
    routes = Routes([broker], has_credentials=True, pinned=pinned)
    routes.learn(CLAIM, broker, "id@b:1", routed=False)
    assert routes.find(CLAIM) == (url and Route("id", url))


def test_checks_back_off_and_idle_route_expires():
    routes, route = Routes([], has_credentials=False, pinned=False), Route("id", "http://b:1")
    assert [now for now in range(220) if routes.begin_check(route, now)] == [0, 3, 9, 21, 45, 93, 153, 213]
    routes.confirm(route, 220)
    assert routes.is_usable(route, 279)
    assert not routes.is_usable(route, 280)
