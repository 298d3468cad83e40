"""One client in the places where programs keep it: across forks, event loops and threads, and when it is dropped."""

import asyncio
import gc
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quire import AsyncQuire, Quire, QuireError


def stored(topic):
    return [record.text for record in topic.read(until_end=True)]


def run_program(broker, topic, tmp_path, text):
    """Run a program in which `topic` is a handle at module level, and return its output."""
    path = tmp_path / "program.py"
    path.write_text(f"import os, sys, quire\nclient = quire.Quire()\ntopic = client.topic({topic.name!r})\n{text}")
    command = [sys.executable, "-W", "error::ResourceWarning", "-W", "ignore::DeprecationWarning", path]
    done = subprocess.run(command, env={**os.environ, "QUIRE_URL": broker.url}, capture_output=True, timeout=120)
    assert (done.returncode, done.stderr.decode()) == (0, "")
    return done.stdout.decode()


def descriptors():
    gc.collect()
    return len(os.listdir("/dev/fd"))


def eventually(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_plain_calls_start_no_thread(topic, monkeypatch):
    monkeypatch.delattr(threading, "Thread")
    topic.append("a")
    topic.queue("q").claim(wait=10)[0].ack()


def test_forked_child_does_not_repeat_parents_records(broker, topic, tmp_path):
    program = """
producer = topic.producer()
for i in range(3000):
    producer.send(f"parent {i}")
if os.fork() == 0:
    producer.send("child")
    topic.append("child's append")
    sys.exit()
os.wait()
topic.append("parent's append")
"""
    run_program(broker, topic, tmp_path, program)
    expected = [*(f"parent {i}" for i in range(3000)), "child", "child's append", "parent's append"]
    assert sorted(stored(topic)) == sorted(expected)


def test_named_producer_in_child_does_not_reuse_parents_sequence(broker, topic, tmp_path):
    program = """
producer = topic.producer("importer")
for name in "ab":
    if os.fork() == 0:
        producer.send(name).result()
        sys.exit()
    os.wait()
"""
    run_program(broker, topic, tmp_path, program)
    assert stored(topic) == ["a", "b"]


def test_child_that_exits_in_a_loop_leaves_parents_job_alone(broker, topic, tmp_path):
    topic.append("a")
    program = """
for job in topic.queue("q"):
    if os.fork() == 0:
        sys.exit()
    os.wait()
    job.ack()
    break
"""
    run_program(broker, topic, tmp_path, program)
    assert topic.queue("q").describe()["depth"] == 0


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_multiprocessing_child_sends_its_queued_records(broker, topic, tmp_path, method):
    program = f"""
import multiprocessing
client.describe(topic.name)
producer = topic.producer()
def work():
    for i in range(500):
        producer.send(i)
if __name__ == "__main__":
    child = multiprocessing.get_context({method!r}).Process(target=work)
    child.start()
    child.join()
"""
    run_program(broker, topic, tmp_path, program)
    assert stored(topic) == [str(i) for i in range(500)]


def test_dropped_clients_leave_no_threads_or_descriptors(broker, topic):
    topic.append("first")
    threads, files = threading.active_count(), descriptors()
    for i in range(10):
        Quire(broker.url).topic(topic.name).append(i)
        Quire(broker.url).topic(topic.name).producer().send(i)
        next(iter(Quire(broker.url).topic(topic.name).queue("q")))
    eventually(lambda: threading.active_count() <= threads and descriptors() <= files)
    assert len(stored(topic)) == 21


def test_dropped_async_clients_leave_no_descriptors(broker, topic):
    async def run():
        files = descriptors()
        for i in range(10):
            await AsyncQuire(broker.url).topic(topic.name).append(i)
        await asyncio.to_thread(eventually, lambda: descriptors() <= files)

    asyncio.run(run())


def test_async_client_serves_successive_and_parallel_event_loops(broker, topic):
    shared = AsyncQuire(broker.url).topic(topic.name)
    producer, files = shared.producer("p"), descriptors()

    async def view(i):
        await shared.append(f"append {i}")
        await (await producer.send(f"awaited {i}"))
        await producer.send(f"queued {i}")  # its event loop ends before the upload

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda i: asyncio.run(view(i)), range(20)))
    assert descriptors() <= files
    assert sorted(stored(topic)) == sorted(f"{kind} {i}" for kind in ("append", "awaited", "queued") for i in range(20))


def test_upload_of_stopped_event_loop_is_resumed_once(broker, topic):
    producer, first = AsyncQuire(broker.url).topic(topic.name).producer(), asyncio.new_event_loop()
    first.run_until_complete(producer.send("a"))
    asyncio.run(producer.flush())
    first.run_until_complete(asyncio.wait(asyncio.all_tasks(first)))
    first.run_until_complete(first.shutdown_asyncgens())
    first.close()
    assert stored(topic) == ["a"]


def test_blocking_client_works_inside_an_event_loop(topic):
    async def view():
        topic.append("a")
        return stored(topic)

    assert asyncio.run(view()) == ["a"]


def test_stop_interrupts_a_tls_handshake():
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor() as threads:
        reading = Quire(f"https://127.0.0.1:{silent.getsockname()[1]}", request_timeout=600).topic("t").read()
        records = threads.submit(list, reading)
        with silent.accept()[0]:
            reading.stop()
            assert records.result(30) == []


@pytest.mark.parametrize("flags", [(), ("--secure",)])
def test_close_interrupts_the_long_poll_of_another_thread(start_broker, flags):
    client = Quire(start_broker(*flags).url)
    client.create("t")
    queue = client.topic("t").queue("q")
    with ThreadPoolExecutor() as threads:
        claim = threads.submit(queue.claim, wait=50)
        queue.configure(max_attempts=3)
        eventually(lambda: queue.describe()["consumers"])
        client.close()
        with pytest.raises(QuireError, match="canceled"):
            claim.result(20)


def test_signal_handler_can_flush_at_any_moment(topic):
    producer, flushing = topic.producer(), threading.Lock()

    def flush(*_):
        if flushing.acquire(blocking=False):
            producer.flush()
            flushing.release()

    previous = signal.signal(signal.SIGALRM, flush)
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.003)
    try:
        for i in range(3000):
            producer.send(i)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
    producer.close()
    assert stored(topic) == [str(i) for i in range(3000)]


def test_fixtures_give_each_test_an_empty_broker(tmp_path):
    (tmp_path / "test_shop.py").write_text("""
import pytest, quire

@pytest.mark.parametrize("run", [1, 2])
def test_orders(quire_client, quire_broker, run):
    assert quire_client.create("orders")
    quire.Quire().topic("orders").append("a book")
    assert "orders" in quire_broker.run("topic", "list")
""")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "quire.pytest_plugin", "--basetemp", tmp_path / "temp"]
    env = {**os.environ, "QUIRE_SECURE": "true"}  # the broker must not see it
    assert "2 passed" in subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True).stdout


def test_broker_that_cannot_start_reports_why(start_broker):
    with pytest.raises(RuntimeError, match="no-such-flag"):
        start_broker("--no-such-flag")
