"""A worker under gevent, for test_servers.py. It handles 20 jobs at once, each of which outlasts its lease."""

import gevent_patch  # noqa: F401

# isort: split
import threading
import time

from quire import Job, Quire

stop, everyone = threading.Event(), threading.Barrier(20)


def handle(job: Job) -> None:
    everyone.wait()
    time.sleep(6)
    job.tx.append("orders", f"{job.text} in attempt {job.attempt}")
    stop.set()


Quire().topic("jobs").queue("q", lease=4).process(handle, concurrency=21, stop=stop)
