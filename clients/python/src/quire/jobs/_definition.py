"""Kinds of jobs, and their typed deliveries."""

from collections.abc import Coroutine
from functools import cached_property
from typing import Any, Generic, TypeVar, Unpack, overload

from .. import _blocking, _jobs
from .._blocking import Quire
from .._client import AsyncQuire
from .._codec import Codec, InvalidPayload
from .._connection import Connection
from .._errors import invalid
from .._newrecord import Fields
from .._request import Line, segment
from .._threadruntime import ThreadRuntime
from .._topic import Enqueued
from .._transaction import Transaction

T = TypeVar("T")


class Definition(Generic[T]):
    """A kind of job: its topic, its queue and the type of its arguments. It holds no connection."""

    def __init__(self, args: type[T], *, topic: str, queue: str) -> None:
        for name in (topic, queue):
            segment(name)
        self.topic, self.queue, self._codec = topic, queue, Codec(args)

    def __repr__(self) -> str:
        return f"Definition(topic={self.topic!r}, queue={self.queue!r})"

    @overload
    def enqueue(self, client: Quire, args: T, **fields: Unpack[Fields]) -> Enqueued: ...
    @overload
    def enqueue(self, client: AsyncQuire, args: T, **fields: Unpack[Fields]) -> Coroutine[Any, Any, Enqueued]: ...
    def enqueue(
        self, client: Quire | AsyncQuire, args: T, **fields: Unpack[Fields]
    ) -> Enqueued | Coroutine[Any, Any, Enqueued]:
        """Add a job, with an optional key, delay and message_id. With an AsyncQuire, await the result."""
        if isinstance(client, Quire | AsyncQuire):
            return client.topic(self.topic).enqueue(self.encode(args), **fields)
        raise TypeError(f"enqueue needs a client, got {type(client).__name__}; for a transaction use enqueue_in")

    def enqueue_in(self, tx: Transaction, args: T, **fields: Unpack[Fields]) -> None:
        """Add a job to a transaction, such as `job.tx`. It exists if and only if the transaction commits."""
        tx.append(self.topic, self.encode(args), **fields)

    def encode(self, args: T) -> bytes:
        """Return the value of a job, for example for a producer. It raises invalid_argument for the wrong type."""
        try:
            return self._codec.encode(args)
        except InvalidPayload as error:
            raise invalid(str(error), "pass arguments of the job's type") from None

    def decode(self, value: bytes) -> T:
        """Return the arguments in a record's value, or raise InvalidPayload."""
        return self._codec.decode(value)


def define(args: type[T], *, topic: str, queue: str) -> Definition[T]:
    """Define a kind of job. It creates no topic, and changes no setting of the queue.

    `args` is a dataclass or a pydantic model. The fields of a dataclass are checked against their annotations, and a
    type that has no JSON form raises TypeError here.
    """
    return Definition(args, topic=topic, queue=queue)


class AsyncJob(_jobs.AsyncJob, Generic[T]):
    """A job of an AsyncWorker."""

    def __init__(self, definition: Definition[T], connection: Connection, path: str, line: Line, lease: float) -> None:
        super().__init__(connection, path, line, lease)
        self.topic, self.queue, self._definition = definition.topic, definition.queue, definition

    @cached_property
    def args(self) -> T:
        """The decoded value. Only `on_error` can see a job for which it raises InvalidPayload."""
        return self._definition.decode(self.value)


class Job(_blocking.Job, Generic[T]):
    """A job of a Worker."""

    def __init__(self, runtime: ThreadRuntime, inner: AsyncJob[T]) -> None:
        super().__init__(runtime, inner)
        self.topic, self.queue, self._typed = inner.topic, inner.queue, inner

    @property
    def args(self) -> T:
        """The decoded value. Only `on_error` can see a job for which it raises InvalidPayload."""
        return self._typed.args
