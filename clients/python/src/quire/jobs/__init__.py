"""Typed jobs: define a kind of job once, enqueue it anywhere, and handle it in a worker.

    @dataclass
    class Mail:
        to: str

    mails = jobs.define(Mail, topic="mails", queue="sender")
    mails.enqueue(quire, Mail("ada"))

    worker = jobs.Worker(quire)

    @worker.handle(mails, concurrency=10)
    def send(job: jobs.Job[Mail]) -> None:
        deliver(job.args.to)

    worker.run()

A job's value is plain JSON, so a program in any language can enqueue or handle it. Workers run on `Queue.process`.
"""

from .._codec import InvalidPayload
from .._topic import Enqueued
from ._definition import AsyncJob, Definition, Job, define
from ._worker import AsyncMiddleware, AsyncWorker, HandlerOptions, Middleware, Worker

__all__ = [
    "AsyncJob",
    "AsyncMiddleware",
    "AsyncWorker",
    "Definition",
    "Enqueued",
    "HandlerOptions",
    "InvalidPayload",
    "Job",
    "Middleware",
    "Worker",
    "define",
]
