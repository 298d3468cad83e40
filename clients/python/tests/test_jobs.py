"""Single jobs, limits and counts. The shared scenarios cover snoozes and cancels in both kinds of handler."""

import json
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quire import Enqueued, Quire, QuireError


def error_of(call, *args, **kwargs):
    with pytest.raises(QuireError) as caught:
        call(*args, **kwargs)
    return caught.value


def test_job_can_be_followed_from_delayed_to_dead(topic):
    queue, due = topic.queue("q", consumer="w1"), datetime.now(UTC) + timedelta(hours=1)
    queue.configure(max_attempts=5)
    job_id = topic.append_with_id("a", delay=due, message_id="m")
    assert topic.append_with_id("again", message_id="m") == job_id
    assert topic.enqueue("again", message_id="m") == Enqueued(job_id, duplicate=True)
    delayed = queue.job_status(job_id)
    assert (delayed.id, delayed.state, delayed.canceled) == (job_id, "delayed", False)
    assert abs(delayed.due - due) < timedelta(seconds=1)

    assert queue.run_job(job_id).state == "waiting"
    [job] = queue.claim(wait=20)
    leased = queue.job_status(job.id)
    assert (leased.id, leased.state, leased.attempts, leased.consumer) == (job_id, "leased", 1, "w1")
    assert leased.lease_ends > datetime.now(UTC)

    job.reject("no such address")
    while (dead := queue.job_status(job_id)).state == "dead" and not dead.dead_letter:
        pass
    [letter] = queue.dead_letters()
    assert (dead.state, dead.reason, dead.dead_letter, dead.died) == ("dead", "no such address", letter.id, letter.died)
    error = error_of(queue.cancel_job, job_id)
    assert (error.code, error.reason) == ("condition_failed", "job_dead")


def test_invalid_or_foreign_id_is_rejected(client, topic):
    queue = topic.queue("q")
    queue.configure(max_attempts=5)
    client.create(f"{topic.name}-other")
    foreign = client.topic(f"{topic.name}-other").append_with_id("a")
    assert error_of(queue.cancel_job, foreign).code == "record_not_found"
    for job_id in ("", "..", "a/b", "nonsense", None):
        assert error_of(queue.cancel_job, job_id).code == "invalid_argument"


def test_counts_tell_kinds_of_waiting_apart(topic):
    queue = topic.queue("q")
    queue.configure(order="key")
    for key in "aabd":
        topic.append(key, key=key)
    topic.append("c", key="c", delay="1h")
    failed, job, _ = queue.claim(10)
    failed.nack(delay="1h")
    assert error_of(job.snooze, "soon").code == "invalid_argument"
    queue.settle(snooze=[job.receipt], delay="1h")
    assert queue.claim(10) == []
    counts = queue.describe()["counts"]
    assert [counts[name] for name in ("ready", "leased", "delayed", "retrying", "blocked")] == [0, 1, 2, 1, 1]


@pytest.mark.parametrize("settings", [{"max_concurrency": 2}, {"max_rate": "2/h"}])
def test_setting_limits_claims(topic, settings):
    queue = topic.queue("q")
    queue.configure(**settings)
    for value in "abc":
        topic.append(value)
    assert len(queue.claim(10)) == 2
    assert queue.claim(10) == []


def test_failures_are_kept_and_the_last_one_commits_its_effects(client, topic):
    out, queue, stop, seen = f"{topic.name}-out", topic.queue("q", consumer="w1"), threading.Event(), []
    client.create(out)
    queue.configure(max_attempts=2, backoff="1ms")
    job_id = topic.append_with_id("a")

    def handle(job):
        seen.append((job.max_attempts, job.last_attempt))
        job.tx.append(out, "paid")
        if job.last_attempt:
            job.failure_tx.append(out, "failed")
        if job.attempt == 2:
            stop.set()
        raise ValueError(f"status 50{job.attempt}")

    queue.process(handle, stop=stop)
    assert seen == [(2, False), (2, True)]
    assert next(iter(client.topic(out).read())).text == "failed"
    while not (letters := list(queue.dead_letters())):
        pass
    errors = letters[0].errors
    assert [(e.attempt, e.consumer, e.reason) for e in errors] == [(1, "w1", "status 501"), (2, "w1", "status 502")]
    assert queue.job_status(job_id).errors == errors


def test_queue_can_be_paused_diagnosed_and_purged(topic):
    queue = topic.queue("q")
    queue.configure(max_attempts=5)
    for value in "abc":
        topic.append(value)
    queue.pause()
    assert (queue.claim(), "paused" in queue.why()["cause"]) == ([], True)
    queue.resume()
    queue.claim(wait=20)[0].ack()
    assert [queue.purge(dry_run=True)["skipped"], queue.purge()["skipped"], queue.claim()] == [2, 2, []]


def test_dead_letters_are_selected_by_reason(topic):
    queue = topic.queue("q")
    for reason in "abb":
        topic.append({"reason": reason})
        queue.claim(wait=20)[0].reject(reason)
    while len(letters := list(queue.dead_letters())) < 3:
        pass
    assert [letter.json()["reason"] for letter in letters] == [letter.reason for letter in letters]
    assert list(queue.dead_reasons().items()) == [("b", 2), ("a", 1)]
    assert error_of(queue.discard).code == error_of(queue.redrive, [], all=True).code == "invalid_argument"
    assert queue.redrive(reason="a") == 1
    assert queue.claim(wait=20)[0].json() == {"reason": "a"}
    assert queue.discard(all=True) == 2


@pytest.mark.parametrize("delay", [0, -1, "0s", timedelta(hours=-1), datetime(2020, 1, 1, tzinfo=UTC)])
def test_snooze_that_has_ended_uses_no_attempt(topic, delay):
    topic.append("a")
    topic.queue("q").claim(wait=20)[0].snooze(delay)
    assert topic.queue("q").claim(wait=20)[0].attempt == 1


@pytest.fixture
def old_broker():
    """Return a topic on a server that responds with `respond(path, body)`. Text stands for an invalid_argument."""
    started = []

    def start(respond):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                result = respond(self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))).decode())
                rejected = isinstance(result, str)
                self.send_response(400 if rejected else 200)
                self.end_headers()
                body = {"code": "invalid_argument", "detail": result} if rejected else result
                self.wfile.write(json.dumps(body).encode() + b"\n")

            do_GET = do_PATCH = do_POST

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        started.append((server, client := Quire(f"http://127.0.0.1:{server.server_port}")))
        return client.topic("t")

    yield start
    for server, client in started:
        client.close()
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize(
    ("call", "detail"),
    [
        (lambda t: t.append_with_id("a"), 'unknown query parameter "ids": this route accepts header, time, delay'),
        (lambda t: t.queue("q").job_status("i"), "route /v1/topics/t/queues/q/jobs/i not found"),
        (lambda t: t.queue("q").cancel_job("i"), "there is no route /v1/topics/t/queues/q/jobs/i/cancel"),
        (lambda t: t.queue("q").settle(snooze=["r"], delay=1), 'invalid request body: json: unknown field "snooze"'),
        (lambda t: t.queue("q").configure(max_rate=1), 'unknown queue setting "max-rate": valid settings are'),
        (lambda t: t.queue("q").configure(max_concurrency=1), 'a queue has no setting "max-concurrency", but'),
    ],
)
def test_rejection_of_released_broker_becomes_not_supported(old_broker, call, detail):
    error = error_of(call, old_broker(lambda *_: detail))
    assert (error.code, error.unknown) == ("not_supported", False)
    assert "upgrade" in str(error)


def test_misspelled_setting_stays_invalid(topic):
    assert error_of(topic.queue("q").configure, max_rat=1).code == "invalid_argument"


def test_append_without_id_in_response_is_reported_as_stored(old_broker):
    error = error_of(old_broker(lambda *_: {"records": 1}).append_with_id, "a")
    assert (error.code, error.records) == ("not_supported", 1)
    assert "was appended" in str(error)


def test_job_that_older_broker_cannot_snooze_fails_with_that_reason(old_broker):
    verdicts, stop = [], threading.Event()

    def respond(path, body):
        if "/settle" not in path:
            return {"type": "record", "receipt": "r", "value": "a"}
        verdicts.append(json.loads(body))
        return 'invalid request body: json: unknown field "snooze"' if "snooze" in verdicts[-1] else {"settled": 1}

    old_broker(respond).queue("q").process(lambda job: job.snooze(60), stop=stop, on_error=lambda *_: stop.set())
    assert verdicts[1]["nack"] == ["r"]
    assert "does not support snoozing" in verdicts[1]["reason"]
