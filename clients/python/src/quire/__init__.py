"""Client for Quire. Use Quire in blocking code and AsyncQuire with asyncio."""

from . import jobs
from ._blocking import Cache, Counter, Group, Job, Producer, Queue, Quire, Topic
from ._client import AsyncQuire
from ._errors import QuireError, Reject, RetryLater
from ._group import AsyncGroup
from ._groupworker import ProcessedRecord
from ._jobs import AsyncJob
from ._jobstatus import JobStatus
from ._keys import AsyncCache, AsyncCounter
from ._loops import AsyncLoop
from ._member import GroupRecord
from ._options import Options
from ._producer import AsyncProducer
from ._queue import AsyncQueue
from ._reading import AsyncReading
from ._records import CacheItem, Change, DeadLetter, Gap, JobError, Record, Sum
from ._runner import Loop, Reading
from ._supervisor import WorkerOptions
from ._topic import AsyncTopic, Enqueued
from ._tracing import Tracing
from ._transaction import Transaction
from ._version import __version__

__all__ = [
    "AsyncCache",
    "AsyncCounter",
    "AsyncGroup",
    "AsyncJob",
    "AsyncLoop",
    "AsyncProducer",
    "AsyncQueue",
    "AsyncQuire",
    "AsyncReading",
    "AsyncTopic",
    "Cache",
    "CacheItem",
    "Change",
    "Counter",
    "DeadLetter",
    "Enqueued",
    "Gap",
    "Group",
    "GroupRecord",
    "Job",
    "JobError",
    "JobStatus",
    "Loop",
    "Options",
    "ProcessedRecord",
    "Producer",
    "Queue",
    "Quire",
    "QuireError",
    "Reading",
    "Record",
    "Reject",
    "RetryLater",
    "Sum",
    "Topic",
    "Tracing",
    "Transaction",
    "WorkerOptions",
    "__version__",
    "jobs",
]
