"""Consumer groups."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Unpack

from ._connection import Connection
from ._groupworker import GroupWorker, ProcessedRecord
from ._handlers import Handlers, HandlerTasks
from ._loops import AsyncLoop
from ._member import GroupRecord, Member, MemberConfig
from ._request import Request, json_body, parse_object, segment, topic_path
from ._supervisor import Supervisor, WorkerOptions
from ._tracing import traced
from ._values import Start, anchor_start, start_text


class AsyncGroup:
    """A consumer group. Each loop over it is one member.

    A batch is committed when the loop asks for the record after it. When the loop ends, the member leaves and its
    unfinished batch goes to the other members.
    """

    def __init__(self, connection: Connection, topic: str, name: str, start: Start, config: MemberConfig) -> None:
        self._connection, self._topic, self._start, self._config = connection, topic, start, config
        self._path = f"{topic_path(topic)}/groups/{segment(name)}"

    def __aiter__(self) -> AsyncIterator[GroupRecord]:
        return aiter(self.records())

    def records(self) -> AsyncLoop[GroupRecord]:
        """Return the loop of a new member, which can also be closed from outside."""
        return AsyncLoop(Member(self._connection, self._path, anchor_start(self._start), self._config))

    async def process(
        self,
        handler: Callable[[ProcessedRecord], Awaitable[object]],
        *,
        on_error: Callable[[Exception, ProcessedRecord], object] | None = None,
        **options: Unpack[WorkerOptions],
    ) -> None:
        """Join the group and run a handler on one record at a time, until `stop` is set or the task is canceled.

        An exception or the timeout discards the record's effects. If `on_error` returns, the record is skipped, and
        the effects that it added are committed with the batch. Without it, the member leaves and the error is raised.
        After RetryLater, a quota or an outage, the member waits and tries again.
        """
        await self._process(HandlerTasks(self._connection.runtime), handler, on_error, options)

    async def _process(
        self,
        handlers: Handlers,
        handler: Callable[[ProcessedRecord], object],
        on_error: Callable[[Exception, ProcessedRecord], object] | None,
        options: WorkerOptions,
    ) -> None:
        connection = self._connection
        supervisor = Supervisor(connection, handlers, 1, options)
        member = Member(connection, self._path, anchor_start(self._start), self._config, supervisor.waiter)
        handler = traced(handler, connection.tracing, self._topic, connection.runtime.blocking)
        await supervisor.run(GroupWorker(supervisor, member, handler, on_error).run())

    async def describe(self) -> dict[str, Any]:
        """Return the group's members and its lag."""
        return await self._connection.call(Request("GET", self._path), parse_object)

    async def reset(self, to: Start) -> None:
        """Move the group to start, end, a time or a cursor."""
        body = json_body({"to": start_text(to)})
        await self._connection.send(Request("POST", f"{self._path}/reset", body, write="once"))

    async def delete(self) -> None:
        """Delete the group and its position."""
        await self._connection.send(Request("DELETE", self._path, write="once"))
