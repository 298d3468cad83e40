"""The connections, requests and threads that a worker with many running jobs needs."""

import asyncio
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest

from quire import AsyncQuire, Quire
from quire._leases import MAX_VERDICTS_IN_FLIGHT

JOBS = 200


class MockQueue(ThreadingHTTPServer):
    """Hands out jobs, and holds their commits until all leases have been extended twice more."""

    request_queue_size = 2 * JOBS

    def __init__(self):
        super().__init__(("127.0.0.1", 0), MockRequest)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.unclaimed, self.refused = JOBS, []
        self.connections, self.extensions, self.commits, self.threads = 0, [], [], []
        self.held_commits, self.extensions_during_commits = None, 0
        self.extended, self.commits_pass, self.stop = threading.Event(), threading.Event(), threading.Event()

    def process_request(self, request, client_address):
        self.connections += 1
        super().process_request(request, client_address)

    def handle_error(self, request, client_address):
        """The client closes its connections when it stops."""

    def claim(self, limit):
        if self.unclaimed == 0:
            self.stop.wait()
        first, self.unclaimed = self.unclaimed, max(self.unclaimed - limit, 0)
        return [{"type": "record", "id": f"j{n}", "receipt": f"r{n}"} for n in range(first, self.unclaimed, -1)]

    def extend(self, receipts):
        self.extensions.append(receipts)
        self.threads.append(sum(thread.name.startswith("quire") for thread in threading.enumerate()))
        if len(self.extensions) >= 2:
            self.extended.set()
        self.extensions_during_commits += len(self.commits) >= MAX_VERDICTS_IN_FLIGHT
        if self.extensions_during_commits == 2:
            self.held_commits = len(self.commits)
            self.commits_pass.set()
        return [receipt for receipt in receipts if receipt in self.refused]

    def commit(self, receipts):
        self.commits += receipts
        self.commits_pass.wait(30)
        if len(self.commits) == JOBS:
            self.stop.set()


class MockRequest(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        url, status = urlsplit(self.path), 200
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        lines = [{"repeated": False}]
        if url.path.endswith("/claim"):
            lines = self.server.claim(int(parse_qs(url.query)["max"][0]))
        elif url.path.endswith("/commit"):
            self.server.commit(body["ack"])
        elif "extend" in body and (refused := self.server.extend(body["extend"])):
            status, lines = 409, [{"code": "stale_receipt", "refused": refused}]
        response = "".join(json.dumps(line) + "\n" for line in lines).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_):
        pass


@pytest.fixture
def mock():
    with MockQueue() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        watchdog = threading.Timer(30, server.stop.set)
        watchdog.start()
        yield server
        watchdog.cancel()
        server.stop.set()
        server.shutdown()


def work_blocking(mock):
    def handle(job):
        mock.extended.wait(30)
        job.tx.add("sums", "k")

    with Quire(mock.url) as client:
        client.topic("t").queue("q", lease=4).process(handle, concurrency=JOBS, stop=mock.stop, timeout=60)


def work_async(mock):
    async def work():
        extended = asyncio.create_task(asyncio.to_thread(mock.extended.wait, 30))

        async def handle(job):
            await extended
            job.tx.add("sums", "k")

        async with AsyncQuire(mock.url) as client:
            await client.topic("t").queue("q", lease=4).process(handle, concurrency=JOBS, stop=mock.stop, timeout=60)

    asyncio.run(work())


@pytest.mark.parametrize("work", [work_blocking, work_async])
def test_many_jobs_share_extensions_and_connections(mock, work):
    threads_before, started = threading.active_count(), time.monotonic()
    work(mock)
    assert len(set(mock.commits)) == JOBS
    assert mock.held_commits == MAX_VERDICTS_IN_FLIGHT
    assert [len(receipts) for receipts in mock.extensions[:4]] == [JOBS] * 4
    assert len(mock.extensions) <= time.monotonic() - started
    assert mock.connections <= 2 * MAX_VERDICTS_IN_FLIGHT
    # A request on a new connection has a second thread.
    assert max(mock.threads) <= threads_before + JOBS + MAX_VERDICTS_IN_FLIGHT + 8


@pytest.mark.parametrize(("lost", "warnings"), [(1, 1), (20, 10)])
def test_lost_leases_are_logged_up_to_a_limit(mock, caplog, lost, warnings):
    mock.unclaimed, mock.refused, told = lost + 1, [f"r{n + 1}" for n in range(lost)], []

    def handle(job):
        mock.extended.wait(30)
        if job.lease_lost.is_set():
            told.append(job.receipt)
        mock.stop.set()

    with Quire(mock.url) as client:
        client.topic("t").queue("q", lease=4).process(handle, concurrency=lost + 1, stop=mock.stop)
    assert (sorted(told), mock.extensions[1]) == (sorted(mock.refused), [f"r{lost + 1}"])
    assert len(caplog.messages) == warnings
    assert f"job j{lost} lost its lease" in caplog.messages[0]
