"""The state of a single job."""

from dataclasses import dataclass
from datetime import datetime
from typing import Literal

import httpx

from ._records import JobError, decode_errors, optional_time
from ._request import parse_object


@dataclass(frozen=True)
class JobStatus:
    """The state of one job in one queue."""

    id: str
    state: Literal["waiting", "delayed", "leased", "dead", "done"]
    """A delayed job waits for the producer's delay, a retry or the end of a snooze."""
    attempts: int
    """The attempts that the job has used, including a running one. It is 0 if the job was done before the call."""
    due: datetime | None
    """When a delayed job becomes ready."""
    blocked: bool
    """Whether the job waits for an earlier job of its key."""
    unread: bool
    """Whether the queue has yet to read the job from the topic."""
    paused: bool
    """Whether the queue is paused."""
    redriven: bool
    """Whether the job was a dead letter before."""
    consumer: str
    """The name of the worker that holds a leased job."""
    lease_ends: datetime | None
    committing: bool
    """Whether the transaction of a leased job is being committed."""
    reason: str
    """Why a dead job failed."""
    died: datetime | None
    dead_letter: str
    """Identifies a dead job in `redrive` and `discard`. It is empty until the dead letter is stored."""
    canceled: bool
    """Whether the job is done because it was canceled. The queue remembers that only for a limited time."""
    errors: tuple[JobError, ...] = ()
    """The last few failed attempts, oldest first. They need feature level 10."""


def parse_job_status(response: httpx.Response) -> JobStatus:
    job = parse_object(response)
    return JobStatus(
        id=job["id"],
        state=job["state"],
        attempts=job.get("attempts", 0),
        due=optional_time(job.get("due")),
        blocked=job.get("blocked", False),
        unread=job.get("unread", False),
        paused=job.get("paused", False),
        redriven=job.get("redriven", False),
        consumer=job.get("consumer", ""),
        lease_ends=optional_time(job.get("lease_ends")),
        committing=job.get("committing", False),
        reason=job.get("reason", ""),
        died=optional_time(job.get("died")),
        dead_letter=job.get("dead_letter", ""),
        canceled=job.get("canceled", False),
        errors=decode_errors(job),
    )
