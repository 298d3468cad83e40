"""Whole programs: how they stop on Ctrl-C and at exit, and the code in the README."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parent.parent


def start(broker, *args):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return subprocess.Popen(
        [sys.executable, *args],
        env={**os.environ, "QUIRE_URL": broker.url},
        text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a background job inherits SIG_IGN
        **pipes,
    )


def test_example_leaves_group_on_ctrl_c(broker, topic):
    topic.append("1 book", key="ann")
    consumer = start(broker, ROOT / "examples/consumer.py", topic.name, "--group", "workers")
    assert consumer.stdout.readline() == "ann 1 book\n"
    while topic.group("workers").describe()["lag_records"] > 0:
        pass
    consumer.send_signal(signal.SIGINT)
    assert (*consumer.communicate(timeout=60), consumer.returncode) == ("", "", 0)
    assert topic.group("workers").describe()["members"] == []


def test_process_finishes_running_job_on_ctrl_c(broker, topic):
    topic.append("a")
    program = f"""
import quire
def handle(job):
    print(job.text, flush=True)
    input()
try:
    quire.Quire().topic("{topic.name}").queue("q").process(handle)
except KeyboardInterrupt:
    print("stopped")
"""
    worker = start(broker, "-c", program)
    assert worker.stdout.readline() == "a\n"
    worker.send_signal(signal.SIGINT)
    assert worker.communicate("\n", timeout=60) == ("stopped\n", "")
    state = topic.queue("q").describe()
    assert (state["depth"], state["in_flight"]) == (0, 0)


def test_queued_records_are_sent_at_exit(broker, topic):
    program = f"import quire\np = quire.Quire().topic('{topic.name}').producer()\nfor i in range(2000): p.send(i)"
    assert start(broker, "-c", program).communicate(timeout=60) == ("", "")
    assert [record.json() for record in topic.read(until_end=True)] == list(range(2000))


def test_first_example_in_readme_works(start_broker):
    program = re.search(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)[1]
    reader = start(start_broker(), "-u", "-c", program)
    assert reader.stdout.readline() == "b'ann' {'books': 1}\n"
    reader.kill()
    reader.communicate()
