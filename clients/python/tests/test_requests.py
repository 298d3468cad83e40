"""The order of a worker's requests, against a server that holds or rejects them."""

import asyncio
import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest

from quire import AsyncQuire, Quire, QuireError

TIMEOUT = 120


def problem(code, detail="rejected"):
    return [{"code": code, "detail": detail}]


def job_lines(*receipts):
    return [{"type": "record", "id": receipt, "receipt": receipt, "value": receipt} for receipt in receipts]


class MockBroker(ThreadingHTTPServer):
    """Passes each request to the function in `routes` that has the last part of its path as its name."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), MockRequest)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.verdicts, self.unclaimed, self.stop, self.ended = [], [], threading.Event(), threading.Event()
        self.routes = {"claim": self.claim, "end": lambda _: self.ended.set()}

    def claim(self, query):
        count = int(query["max"])
        claimed, self.unclaimed = self.unclaimed[:count], self.unclaimed[count:]
        if not claimed:
            self.ended.wait(TIMEOUT)
        return job_lines(*claimed)

    def handle_error(self, request, client_address):
        """The client closes its connections when it stops."""


class MockRequest(BaseHTTPRequestHandler):
    def do_POST(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        route, fields = url.path.rpartition("/")[2], json.loads(body) if body else dict(parse_qsl(url.query))
        if "extend" in fields:
            route = "extend"
        elif route in ("settle", "commit"):
            self.server.verdicts.append(fields)
        lines = self.server.routes.get(route, lambda _: None)(fields)
        lines = [{"repeated": False}] if lines is None else lines
        self.send_response(400 if lines and "code" in lines[0] else 200)
        self.end_headers()
        self.wfile.write("".join(json.dumps(line) + "\n" for line in lines).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def mock():
    with MockBroker() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.ended.set()
        server.shutdown()


def open_queue(client, mock):
    return client(mock.url, request_timeout=TIMEOUT).topic("t").queue("q", lease=TIMEOUT)


def process_blocking(mock, handler, **options):
    open_queue(Quire, mock).process(handler, stop=mock.stop, **options)


def process_async(mock, handler, **options):
    asyncio.run(open_queue(AsyncQuire, mock).process(handler, stop=mock.stop, **options))


def stop_with(mock, jobs):
    threading.Thread(target=lambda: (mock.stop.wait(), jobs.stop()), daemon=True).start()
    return jobs


def loop_blocking(mock, handler):
    for job in stop_with(mock, open_queue(Quire, mock).jobs()):
        handler(job)


def loop_async(mock, handler):
    async def work():
        async for job in stop_with(mock, open_queue(AsyncQuire, mock).jobs()):
            handler(job)

    asyncio.run(work())


pools = pytest.mark.parametrize("work", [process_blocking, process_async])
workers = pytest.mark.parametrize("work", [process_blocking, process_async, loop_blocking, loop_async])


@workers
def test_stop_ends_claim_in_flight_and_releases_its_jobs(mock, work):
    claims, ends, handled = [], [], []

    def claim(query):
        claims.append(query["worker"])
        mock.stop.set()
        mock.ended.wait(TIMEOUT)
        return job_lines("a")

    def end(body):
        ends.append(body["worker"])
        if len(ends) == 2:  # as if the first had overtaken the claim
            mock.ended.set()

    mock.routes = {"claim": claim, "end": end}
    work(mock, handled.append)
    assert (handled, mock.verdicts, set(ends)) == ([], [{"release": ["a"]}], set(claims))


@workers
@pytest.mark.parametrize("knows_parameter", [True, False])
def test_stop_cancels_claim_of_older_broker(mock, work, knows_parameter):
    def claim(query):
        if "worker" in query and not knows_parameter:
            return problem("invalid_argument", 'unknown query parameter "worker": this route accepts max')
        mock.stop.set()
        mock.ended.wait(TIMEOUT)
        return job_lines("a")

    mock.routes = {"claim": claim, "end": lambda _: problem("not_supported")}
    work(mock, print)
    assert mock.verdicts == []


def test_stop_cancels_claim_that_stays_unanswered(mock):
    mock.routes = {"claim": lambda _: (mock.stop.set(), mock.ended.wait(TIMEOUT), job_lines("a"))[-1]}
    Quire(mock.url, request_timeout=0.2).topic("t").queue("q").process(print, stop=mock.stop)
    assert mock.verdicts == []


@workers
def test_stop_ends_retries_of_claim(mock, work):
    def claim(_):
        mock.stop.set()
        return [{"code": "no_quorum", "again": True}]

    mock.routes["claim"] = claim
    work(mock, print)
    assert mock.verdicts == []


@workers
def test_setup_error_releases_job_and_stops_worker(mock, work):
    mock.unclaimed, mock.routes["commit"] = ["a"], lambda _: problem("topic_not_found")
    with pytest.raises(QuireError, match="topic_not_found"):
        work(mock, lambda job: job.tx.add("missing", "k"))
    assert mock.verdicts[1:] == [{"release": ["a"]}]


@pools
def test_setup_error_of_handlers_own_ack_releases_job(mock, work):
    mock.unclaimed, mock.routes["commit"] = ["a"], lambda _: problem("not_permitted")
    with pytest.raises(QuireError, match="not_permitted"):
        work(mock, lambda job: job.tx.add("forbidden", "k") or job.ack())
    assert mock.verdicts[1:] == [{"release": ["a"]}]


@pools
def test_each_slot_runs_one_more_job_while_acks_are_held(mock, work):
    handled, acked, held, ahead, lock = [], [], [], threading.Event(), threading.Lock()

    def handle(job):
        with lock:
            handled.append(job.receipt)
            held.append(len(handled) - len(acked))
            if len(handled) == 6:
                ahead.set()

    def settle(body):
        ahead.wait(TIMEOUT)
        acked.extend(body["ack"])
        if len(acked) == 20:
            mock.stop.set()

    mock.unclaimed, mock.routes["settle"] = [str(n) for n in range(20)], settle
    work(mock, handle, concurrency=3)
    assert (max(held), sorted(acked)) == (6, sorted(handled))


@pools
def test_next_job_starts_after_commit_of_previous_one(mock, work):
    commits_seen = []

    def handle(job):
        commits_seen.append(len(mock.verdicts))
        job.tx.add("sums", "k")
        if job.receipt == "c":
            mock.stop.set()

    mock.unclaimed = list("abc")
    work(mock, handle)
    assert commits_seen == [0, 1, 2]


@pools
def test_refused_ack_is_reported(mock, work):
    failed = []
    mock.unclaimed, mock.routes["settle"] = ["a"], lambda _: [{"code": "stale_receipt", "refused": ["a"]}]
    work(mock, lambda job: mock.stop.set(), on_error=lambda error, job: failed.append((error.code, job.id)))
    assert failed == [("stale_receipt", "a")]


def test_leases_of_running_and_finished_jobs_are_extended_in_parts(mock):
    async def work():
        async def handle(job):
            if int(job.receipt) >= 1000:
                await extended

        extended = asyncio.create_task(asyncio.to_thread(mock.stop.wait, TIMEOUT))
        await open_queue(AsyncQuire, mock).process(handle, concurrency=1000, stop=mock.stop)

    def extend(body):
        sizes.append(len(body["extend"]))
        if "1000" in body["extend"]:
            mock.stop.set()

    sizes, mock.unclaimed = [], [str(n) for n in range(1001)]
    mock.routes |= {"extend": extend, "settle": lambda _: mock.stop.wait(TIMEOUT) and None}
    asyncio.run(work())
    assert max(sizes) == 1000


def fail(mock, job):
    mock.stop.set()
    raise ValueError("declined")


@pools
def test_older_broker_gets_default_delay_as_delay(mock, work):
    def settle(body):
        if "default_delay" in body:
            return problem("invalid_argument", 'invalid request body: json: unknown field "default_delay"')

    mock.unclaimed, mock.routes["settle"] = ["a"], settle
    work(mock, lambda job: fail(mock, job))
    assert mock.verdicts == [
        {"nack": ["a"], name: "1000ms", "reason": "declined"} for name in ("default_delay", "delay")
    ]


@pools
@pytest.mark.parametrize(
    ("rejection", "reported", "requests"),
    [
        (problem("invalid_argument", 'invalid request body: json: unknown field "nack"'), ["not_supported"], 2),
        (problem("invalid_argument"), ["invalid_argument"], 2),
        (problem("condition_failed"), [], 1),
    ],
)
def test_attempt_fails_although_its_effects_are_rejected(mock, work, rejection, reported, requests):
    errors = []
    mock.unclaimed, mock.routes["commit"] = ["a"], lambda _: rejection
    work(mock, lambda job: job.failure_tx.add("sums", "k") or fail(mock, job), on_error=lambda e, _: errors.append(e))
    assert [error.code for error in errors[1:]] == reported
    assert [(v["nack"], "effects" in v) for v in mock.verdicts] == [(["a"], True), (["a"], False)][:requests]


@pytest.mark.parametrize("leaves", [True, False])
def test_forgotten_await_in_loop_does_not_acknowledge(mock, leaves):
    async def work():
        async with open_queue(AsyncQuire, mock).jobs() as jobs, contextlib.aclosing(aiter(jobs)) as items:
            async for job in items:
                job.snooze(60)
                if leaves:
                    break
                jobs.stop()

    mock.unclaimed = ["a"]
    asyncio.run(work())
    assert mock.verdicts == [{"snooze": ["a"], "delay": "60000ms"}]
