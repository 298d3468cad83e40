"""python throughput.py [RECORDS]

Measures how fast 256-byte records are appended and read, in a temporary topic at QUIRE_URL.
"""

import secrets
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import islice

from quire import Quire, Record

count = int(sys.argv[1]) if len(sys.argv) > 1 else 300_000


@contextmanager
def timed(what: str) -> Iterator[None]:
    started = time.perf_counter()
    yield
    print(f"{what}: {count / (time.perf_counter() - started):,.0f} records/s")


def consume(records: Iterable[Record]) -> None:
    if sum(len(record.value) for record in islice(records, count)) != 256 * count:
        sys.exit("records are missing")


with Quire() as quire:
    topic = quire.topic(f"throughput-{secrets.token_hex(4)}")
    quire.create(topic.name)
    try:
        with timed("producer"), topic.producer() as producer:
            for i in range(count):
                producer.send(b"x" * 256, key=f"key-{i % 1000}")
        with timed("stream"):
            consume(topic.read(until_end=True))
        with timed("group, in batches of 1,000"):
            consume(topic.group("g", max_records=1000))
    finally:
        quire.delete(topic.name)
