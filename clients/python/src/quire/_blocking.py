"""The blocking API. Its objects may be shared between threads, except for loops."""

import concurrent.futures
import inspect
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Self, Unpack, cast

from ._client import AsyncQuire
from ._connection import Connection
from ._group import AsyncGroup
from ._groupworker import ProcessedRecord
from ._handlers import COROUTINE_MISUSE, HandlerThreads
from ._jobs import AsyncJob
from ._keys import AsyncCache, AsyncCounter
from ._member import GroupRecord
from ._newrecord import Fields
from ._options import Options
from ._producer import AsyncProducer
from ._queue import AsyncQueue
from ._records import Record
from ._runner import Loop, Reading, Wrapper, blocking, looping, wrapping
from ._supervisor import WorkerOptions
from ._threadruntime import ThreadRuntime
from ._topic import AsyncTopic
from ._transaction import Transaction
from ._values import Duration


def _check_blocking(handler: Callable[..., object]) -> None:
    if inspect.iscoroutinefunction(handler):
        raise TypeError(COROUTINE_MISUSE)


class Job(Record, Wrapper[AsyncJob]):
    """A record that was claimed from a queue. Its methods raise stale_receipt if its lease has ended."""

    def __init__(self, runtime: ThreadRuntime, inner: AsyncJob) -> None:
        Record.__init__(self, inner._line)
        Wrapper.__init__(self, runtime, inner)
        self.receipt = inner.receipt
        """Identifies this delivery."""
        self.attempt = inner.attempt
        """How many times the record has been delivered, including this time."""
        self.max_attempts = inner.max_attempts
        """The queue's limit, or None if it has none or the broker is too old to report it."""
        self.last_attempt = inner.last_attempt
        """Whether a failure now makes the job a dead letter. It is always False with an older broker."""
        self.lease_lost: threading.Event = inner._lost_for_threads
        """Set when the lease was lost or the handler ran out of time. Another worker may have the job by then."""
        self.tx = inner.tx
        """Collects effects that are committed with the acknowledgement. Any other verdict discards them."""
        self.failure_tx = inner.failure_tx
        """Collects effects that are committed with a nack, reject or snooze. It needs feature level 10."""

    @property
    def settled(self) -> bool:
        """Whether ack, nack, reject, release or snooze has been called."""
        return self._inner.settled

    ack = blocking(AsyncJob.ack)
    nack = blocking(AsyncJob.nack)
    reject = blocking(AsyncJob.reject)
    release = blocking(AsyncJob.release)
    snooze = blocking(AsyncJob.snooze)
    extend = blocking(AsyncJob.extend)


class Queue(Wrapper[AsyncQueue]):
    """A work queue. In a loop over it, a job's lease is extended while the body runs.

    The job is acknowledged when the loop asks for the next one, and returned to the queue if the loop ends first.
    """

    def __iter__(self) -> Iterator[Job]:
        return iter(self.jobs())

    def jobs(self) -> Loop[Job]:
        """Return a loop over jobs, which can also be closed from outside."""
        return Loop(self._runtime, self._inner.jobs(), lambda job: Job(self._runtime, job))

    def claim(self, max_jobs: int = 1, wait: Duration = 0) -> list[Job]:
        """Claim jobs, waiting for the first. The caller must extend and settle them."""
        return [Job(self._runtime, job) for job in self._runtime.run(self._inner.claim(max_jobs, wait))]

    def process(
        self,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        on_error: Callable[[Exception, Job], object] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Run a handler on each job, in threads, until `stop` is set or Ctrl-C. Then wait for running handlers.

        Returning acknowledges the job. An exception or the timeout retries it after the queue's backoff, and Reject
        makes it a dead letter. Failures go to `on_error`, or else to the log. After RetryLater, a quota or an outage,
        the worker keeps the job and tries again. Leases are extended while handlers run.
        """
        _check_blocking(handler)

        def handle(job: AsyncJob) -> object:
            return handler(Job(self._runtime, job))

        report = None if on_error is None else lambda error, job: on_error(error, Job(self._runtime, job))
        threads, traced = HandlerThreads(self._runtime), self._inner._traced(handle)
        self._runtime.run(self._inner._process(threads, traced, concurrency, report, options))

    settle = blocking(AsyncQueue.settle)
    commit = blocking(AsyncQueue.commit)
    describe = blocking(AsyncQueue.describe)
    job_status = blocking(AsyncQueue.job_status)
    cancel_job = blocking(AsyncQueue.cancel_job)
    run_job = blocking(AsyncQueue.run_job)
    configure = blocking(AsyncQueue.configure)
    pause = blocking(AsyncQueue.pause)
    resume = blocking(AsyncQueue.resume)
    purge = blocking(AsyncQueue.purge)
    why = blocking(AsyncQueue.why)
    delete = blocking(AsyncQueue.delete)
    dead_reasons = blocking(AsyncQueue.dead_reasons)
    dead_letters = looping(AsyncQueue.dead_letters)
    redrive = blocking(AsyncQueue.redrive)
    discard = blocking(AsyncQueue.discard)


class Group(Wrapper[AsyncGroup]):
    """A consumer group. Each loop over it is one member.

    A batch is committed when the loop asks for the record after it. When the loop ends, the member leaves and its
    unfinished batch goes to the other members.
    """

    def __iter__(self) -> Iterator[GroupRecord]:
        return iter(self.records())

    def process(
        self,
        handler: Callable[[ProcessedRecord], object],
        *,
        on_error: Callable[[Exception, ProcessedRecord], object] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Join the group and run a handler on one record at a time, in a thread, until `stop` is set or Ctrl-C.

        An exception or the timeout discards the record's effects. If `on_error` returns, the record is skipped, and
        the effects that it added are committed with the batch. Without it, the member leaves and the error is raised.
        After RetryLater, a quota or an outage, the member waits and tries again.
        """
        _check_blocking(handler)
        self._runtime.run(self._inner._process(HandlerThreads(self._runtime), handler, on_error, options))

    records = looping(AsyncGroup.records)
    describe = blocking(AsyncGroup.describe)
    reset = blocking(AsyncGroup.reset)
    delete = blocking(AsyncGroup.delete)


class Producer(Wrapper[AsyncProducer]):
    """Appends records in order and in batches, with one upload in flight. Retries are deduplicated."""

    def send(self, value: object, **fields: Unpack[Fields]) -> concurrent.futures.Future[None]:
        """Queue a record, waiting if the queue is full. The future completes when a majority has it on disk."""
        line, sender = self._inner._encode(value, fields), self._inner._senders.get()
        if sender.backlog.full:
            self._runtime.run(sender.wait_for_room())
        result: concurrent.futures.Future[None] = concurrent.futures.Future()
        result.set_running_or_notify_cancel()  # a queued record cannot be canceled
        sender.backlog.add(line, result)
        sender.start()
        return result

    flush = blocking(AsyncProducer.flush)
    close = blocking(AsyncProducer.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._runtime.run(self._inner.__aexit__(kind, error, traceback))


class Topic(Wrapper[AsyncTopic]):
    """A log, which can be read as a stream, by a consumer group or as a work queue.

    Text and bytes are stored unchanged, and other values as JSON.
    """

    @property
    def name(self) -> str:
        return self._inner.name

    append = blocking(AsyncTopic.append)
    append_with_id = blocking(AsyncTopic.append_with_id)
    enqueue = blocking(AsyncTopic.enqueue)
    append_if = blocking(AsyncTopic.append_if)
    producer = wrapping(AsyncTopic.producer, Producer)
    read = wrapping(AsyncTopic.read, Reading)
    end_cursor = blocking(AsyncTopic.end_cursor)
    event_source_url = blocking(AsyncTopic.event_source_url)
    group = wrapping(AsyncTopic.group, Group)
    queue = wrapping(AsyncTopic.queue, Queue)


class Cache(Wrapper[AsyncCache]):
    """Holds the newest value of each key. Only the first write to a key with a given message_id is applied."""

    get = blocking(AsyncCache.get)
    put = blocking(AsyncCache.put)
    delete = blocking(AsyncCache.delete)
    touch = blocking(AsyncCache.touch)
    scan = looping(AsyncCache.scan)
    watch = looping(AsyncCache.watch)


class Counter(Wrapper[AsyncCounter]):
    """Holds an exact 64-bit sum for each key. Only the first write to a key with a given message_id is applied."""

    add = blocking(AsyncCounter.add)
    get = blocking(AsyncCounter.get)
    delete = blocking(AsyncCounter.delete)
    touch = blocking(AsyncCounter.touch)
    scan = looping(AsyncCounter.scan)
    watch = looping(AsyncCounter.watch)


class Quire(Wrapper[AsyncQuire]):
    """A client of one cluster. Threads and greenlets may share it, and a forked process may go on using it.

    `addresses` are HTTP addresses of brokers, as a list or separated by commas, or a credential URL from
    `quire access create`. The default is QUIRE_URL, then QUIRE_HTTP, then http://127.0.0.1:4680.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        runtime = ThreadRuntime()
        super().__init__(runtime, AsyncQuire._on(Connection(runtime, addresses, options)))

    @classmethod
    def _on(cls, connection: Connection) -> Self:
        client = cls.__new__(cls)
        Wrapper.__init__(client, cast(ThreadRuntime, connection.runtime), AsyncQuire._on(connection))
        return client

    topic = wrapping(AsyncQuire.topic, Topic)
    cache = wrapping(AsyncQuire.cache, Cache)
    counter = wrapping(AsyncQuire.counter, Counter)
    commit = blocking(AsyncQuire.commit)
    create = blocking(AsyncQuire.create)
    describe = blocking(AsyncQuire.describe)
    configure = blocking(AsyncQuire.configure)
    topics = looping(AsyncQuire.topics)
    delete = blocking(AsyncQuire.delete)

    def transaction(self) -> Transaction:
        """Return an empty transaction, for `commit` or `Queue.commit`."""
        return self._inner.transaction()

    def close(self) -> None:
        """Wait for queued records, and close the connections. This also happens when the interpreter exits."""
        self._runtime.shut_down()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
