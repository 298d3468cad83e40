"""What is particular to Python's workers. The shared scenarios cover the rest."""

import asyncio
import subprocess
import sys
import threading

import pytest

from quire import AsyncQuire, Quire, QuireError, Reject, RetryLater, _supervisor
from quire._waiting import pause_before, wait_error


@pytest.fixture
def queue(topic):
    """A queue with one job, which has one attempt."""
    topic.append("a")
    topic.queue("q").configure(max_attempts=1)
    return topic.queue("q")


def reason(queue):
    [dead] = queue.dead_letters()
    return dead.reason


def test_exception_in_loop_leaves_its_line_as_reason(queue):
    def work():
        for _ in queue:
            raise ValueError("no such customer")

    with pytest.raises(ValueError, match="customer"):
        work()
    assert f"test_workers.py:{work.__code__.co_firstlineno + 2} " in reason(queue)


def test_exception_in_with_block_is_the_reason(queue):
    def work():
        with queue.jobs() as jobs:
            for _ in jobs:
                raise ValueError("no such customer")

    with pytest.raises(ValueError, match="customer"):
        work()
    assert reason(queue) == "ValueError: no such customer"


def test_exception_in_async_with_block_is_the_reason(broker, topic, queue):
    async def work():
        async with AsyncQuire(broker.url) as client, client.topic(topic.name).queue("q").jobs() as jobs:
            async for _ in jobs:
                raise ValueError("no such customer")

    with pytest.raises(ValueError, match="customer"):
        asyncio.run(work())
    assert reason(queue) == "ValueError: no such customer"


def test_async_process_accepts_event_of_threading(broker, topic, queue):
    stop = threading.Event()

    async def handle(_):
        stop.set()

    asyncio.run(AsyncQuire(broker.url).topic(topic.name).queue("q").process(handle, stop=stop))
    assert (queue.describe()["depth"], queue.describe()["dead"]) == (0, 0)


def test_timeout_cancels_async_handler(broker, topic, queue):
    async def work():
        stop = asyncio.Event()

        async def handle(job):
            try:
                await asyncio.Event().wait()
            finally:
                stop.set()
                with pytest.raises(QuireError, match="stale_receipt"):
                    await job.ack()

        await AsyncQuire(broker.url).topic(topic.name).queue("q").process(handle, stop=stop, timeout=0.05)

    asyncio.run(work())
    assert reason(queue) == "the handler timed out after 50ms"


def test_timeout_waits_for_call_that_is_being_retried(queue, start_broker):
    other, stop = start_broker(), threading.Event()
    other.kill()
    restart = threading.Timer(3, other.start)

    def handle(_):
        stop.set()
        restart.start()
        Quire(other.url).create("t")

    queue.process(handle, stop=stop, timeout=2)
    restart.join()
    assert (queue.describe()["depth"], queue.describe()["dead"]) == (0, 0)


def test_worker_fails_when_too_many_handlers_hang(topic, monkeypatch):
    monkeypatch.setattr(_supervisor, "_MAX_ABANDONED", 1)
    monkeypatch.setattr(_supervisor, "_CANCEL_GRACE", 0)
    for value in "abcd":
        topic.append(value)
    hung, end = [], threading.Event()
    with pytest.raises(QuireError, match="limit_reached"):
        topic.queue("q").process(lambda job: (hung.append(job), end.wait()), timeout=0.05)
    end.set()
    assert len(hung) == 3


def test_hung_handler_does_not_keep_process_alive(broker, topic, queue):
    program = f"""
import quire, threading
stop = threading.Event()
queue = quire.Quire("{broker.url}").topic("{topic.name}").queue("q")
queue.process(lambda job: (stop.set(), threading.Event().wait()), stop=stop, shutdown_timeout=0.05)
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
    assert [job.attempt for job in queue.claim()] == [1]


def test_handlers_reuse_their_thread(topic):
    for value in "abc":
        topic.append(value)
    stop, threads = threading.Event(), []
    topic.queue("q").process(
        lambda job: (threads.append(threading.current_thread()), job.text == "c" and stop.set()), stop=stop
    )
    assert threads == [threads[0]] * 3
    threads[0].join(30)
    assert not threads[0].is_alive()


def test_group_handler_reads_writes_of_earlier_records_in_its_batch(client, topic):
    client.create(f"{topic.name}-seen", "cache")
    cache, stop, seen = client.cache(f"{topic.name}-seen"), threading.Event(), []
    for value in "abc":
        topic.append(value)

    def handle(record):
        seen.append(getattr(cache.get("last", tx=record.tx), "text", None))
        record.tx.put(f"{topic.name}-seen", "last", record.text)
        if record.text == "b":
            raise ValueError("skipped")
        if record.text == "c":
            stop.set()

    topic.group("g").process(handle, stop=stop, on_error=lambda *_: None)
    assert (seen, cache.get("last").text) == ([None, "a", "a"], "c")


@pytest.mark.parametrize("options", [{"timeout": 0}, {"shutdown_timeout": -1}, {"stop": True}, {"time_out": 1}])
def test_invalid_option_is_rejected_before_any_claim(queue, options):
    with pytest.raises((QuireError, TypeError)):
        queue.process(print, **options)
    assert queue.describe()["in_flight"] == 0


def caused(error, cause):
    error.__cause__ = cause
    return error


def test_wait_errors_are_found_among_causes():
    quota = QuireError("quota", "full", again=True, retry_after=60)
    assert wait_error(caused(ValueError(), caused(KeyError(), quota))) is quota
    assert wait_error(caused(Reject(), quota)) is None
    assert wait_error(QuireError("limit_reached", "fixed")) is None
    assert [pause_before(n, RetryLater(), 1) for n in (1, 2, 10_000)] == [0.25, 0.5, 5]
    assert pause_before(1, quota, 0) == 5


def test_quota_error_gives_its_advice_once():
    detail = "tenant acme has reached its quota topics=1: delete a topic"
    assert str(QuireError("quota", detail, "reduce usage")) == f"{detail} (quota)"
    assert str(QuireError("quota", "over quota", "reduce usage")) == "over quota (quota): reduce usage"
    assert str(QuireError("quota", "reworded", "reduce usage", reason="quota_reached")) == "reworded (quota)"
