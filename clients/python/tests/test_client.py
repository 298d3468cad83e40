import asyncio
import pickle
import threading
from datetime import UTC, datetime, timedelta
from itertools import islice

import httpx
import pytest

from quire import AsyncQuire, Quire, QuireError, _backlog


def texts(records):
    return [record.text for record in records]


def test_topics_are_created_configured_and_deleted(client):
    assert client.create("managed", "cache", retention_age="0")
    assert not client.create("managed", "cache", retention_age="0")
    client.configure("managed", max_value_bytes=2048)
    assert client.describe("managed")["settings"]["max_value_bytes"] == "2048"
    assert "managed" in [topic["name"] for topic in client.topics()]
    client.delete("managed")
    with pytest.raises(QuireError) as raised:
        client.describe("managed")
    assert pickle.loads(pickle.dumps(raised.value)).code == "topic_not_found"


def test_record_fields_round_trip(topic):
    when = datetime(2020, 1, 2, 3, 4, 5, 6, UTC)
    topic.append({"n": 2**63, "é": None}, key=b"\xff", headers={"a": "", "b": b"\0"}, time=when, message_id="m")
    [record] = topic.read(timedelta(hours=1), until_end=True)
    assert (record.key, record.json(), record.time) == (b"\xff", {"n": 2**63, "é": None}, when)
    assert record.headers == {"a": b"", "b": b"\0"}
    assert record.header("quire-message-id") == b"m"


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"key": 7}, TypeError),
        ({"keys": "k"}, TypeError),
        ({"delay": "soon"}, QuireError),
        ({"message_id": ""}, QuireError),
    ],
)
def test_invalid_record_is_rejected_before_it_is_sent(topic, fields, error):
    with pytest.raises(error):
        topic.append("value", **fields)
    assert texts(topic.read(until_end=True)) == []


def test_flush_raises_failure_of_ignored_future(client, topic):
    client.configure(topic.name, max_value_bytes="1KiB")
    producer = topic.producer()
    for value in ("a", "x" * 2000, "b"):
        producer.send(value)
    with pytest.raises(QuireError, match="record_too_large"):
        producer.flush()
    producer.close()
    assert texts(topic.read(until_end=True)) == ["a", "b"]


def test_full_producer_blocks_threads_and_keeps_their_order(topic, monkeypatch):
    monkeypatch.setattr(_backlog, "_MAX_QUEUED_RECORDS", 50)
    longest = []

    def send(key):
        for i in range(300):
            producer.send(str(i), key=key)
            longest.append(len(producer._inner._senders.get().backlog))

    with topic.producer() as producer:
        threads = [threading.Thread(target=send, args=(key,)) for key in "abc"]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert max(longest) <= 50 + len(threads)
    for key in "abc":
        assert texts(topic.read(key=key, until_end=True)) == [str(i) for i in range(300)]


def test_producer_and_reader_survive_broker_kill(start_broker):
    broker = start_broker()
    with Quire(["127.0.0.1:1", broker.url]) as client:
        client.create("t")
        topic = client.topic("t")
        records = iter(topic.read())
        with topic.producer() as producer:
            producer.send("first").result()
            assert next(records).text == "first"
            for i in range(5000):
                producer.send(str(i))
                if i == 2500:
                    broker.kill()
            broker.start()
        topic.append("last")
        assert texts(islice(records, 5001)) == [*map(str, range(5000)), "last"]


def test_break_leaves_group(topic):
    topic.append("a")
    for _ in topic.group("g"):
        break
    assert topic.group("g").describe()["members"] == []


def test_async_break_leaves_group_before_client_closes(broker, topic):
    async def consume():
        async with AsyncQuire(broker.url) as client:
            async for _ in client.topic(topic.name).group("g"):
                break

    topic.append("a")
    asyncio.run(consume())
    assert topic.group("g").describe()["members"] == []


def test_group_is_reset_and_deleted(topic):
    topic.append("a")
    group = topic.group("g")
    group.reset("end")
    assert group.describe()["lag_records"] == 0
    group.reset("start")
    assert group.describe()["lag_records"] == 1
    group.delete()
    with pytest.raises(QuireError):
        group.describe()


def test_dead_letters_are_redriven_and_discarded(topic):
    queue = topic.queue("q")
    topic.append("a")
    topic.append("b")
    jobs = queue.claim(2)
    jobs[0].extend("1m")
    queue.settle(reject=[job.receipt for job in jobs], reason="bad")
    first, second = queue.dead_letters()
    assert (first.reason, first.record.text) == ("bad", "a")
    queue.redrive([first.id])
    queue.discard([second.id])
    [again] = queue.claim(10, wait=10)
    assert (again.text, again.original_id) == ("a", jobs[0].id)
    assert list(queue.dead_letters()) == []


@pytest.mark.parametrize("all_readers", [False, True])
def test_redrive_reaches_other_queues_only_on_request(topic, all_readers):
    topic.append("a")
    queue, other = topic.queue("q"), topic.queue("other")
    other.claim(wait=10)[0].ack()
    queue.claim(wait=10)[0].reject()
    queue.redrive([dead.id for dead in queue.dead_letters()], all_readers=all_readers)
    assert texts(queue.claim(wait=10)) == ["a"]
    topic.append("b")
    assert texts(other.claim(wait=10)) == ["a" if all_readers else "b"]


def test_canceled_process_finishes_running_job(broker, topic):
    async def work():
        started, finish = asyncio.Event(), asyncio.Event()

        async def handler(_):
            started.set()
            await finish.wait()

        async with AsyncQuire(broker.url) as client:
            task = asyncio.create_task(client.topic(topic.name).queue("q").process(handler))
            await started.wait()
            task.cancel()
            await client.describe(topic.name)
            assert not task.done()
            finish.set()
            await asyncio.wait([task])
            assert task.cancelled()

    topic.append("a")
    asyncio.run(work())
    state = topic.queue("q").describe()
    assert (state["depth"], state["in_flight"]) == (0, 0)


def test_process_fails_if_topic_is_missing(client):
    with pytest.raises(QuireError, match="topic_not_found"):
        client.topic("missing").queue("q").process(print)


def test_event_source_url_streams_records(topic):
    topic.append("a")
    with httpx.stream("GET", topic.event_source_url(), headers={"Accept": "text/event-stream"}) as response:
        assert '"value":"a"' in next(line for line in response.iter_lines() if '"record"' in line)


def test_closed_client_rejects_calls(client):
    client.close()
    with pytest.raises(QuireError, match="closed"):
        client.create("late")


def test_stop_finishes_current_job_and_batch(topic):
    for value in "abc":
        topic.append(value)
    jobs, records = topic.queue("q").jobs(), topic.group("g", max_records=2).records()
    assert [jobs.stop() or job.text for job in jobs] == ["a"]
    assert texts(topic.queue("q").claim(10)) == ["b", "c"]
    assert [records.stop() or record.text for record in records] == ["a", "b"]
    assert topic.group("g").describe()["lag_records"] == 1
    with pytest.raises(RuntimeError, match="already"):
        list(records)


def test_stop_interrupts_waiting_loop(topic):
    records = topic.group("g").records()
    thread = threading.Thread(target=list, args=(records,))
    topic.group("g").reset("start")
    thread.start()
    while not topic.group("g").describe()["members"]:
        pass
    records.stop()
    thread.join()
    assert topic.group("g").describe()["members"] == []


def test_handler_that_returns_coroutine_acknowledges_nothing(topic):
    topic.append("a")
    with pytest.raises(TypeError, match="AsyncQuire"):
        topic.queue("q").process(lambda job: asyncio.sleep(0))
    assert texts(topic.queue("q").claim(wait=10)) == ["a"]


def test_job_is_retried_if_handler_awaits_canceled_future(broker, topic):
    async def work():
        stop = asyncio.Event()

        async def handler(job):
            if job.attempt == 1:
                (future := asyncio.Future()).cancel()
                await future
            stop.set()

        async with AsyncQuire(broker.url) as client, asyncio.timeout(25):  # shorter than the lease
            await client.topic(topic.name).queue("q").process(handler, stop=stop)

    topic.append("a")
    asyncio.run(work())


def test_flush_works_while_send_is_interrupted(topic):
    producer = topic.producer()
    with producer._inner._senders.get().backlog._adding:  # as in a signal handler
        producer.send("a")
        producer.flush()
    assert texts(topic.read(until_end=True)) == ["a"]
