"""Consumer groups."""

from collections.abc import AsyncIterator
from typing import Any

from ._connection import Connection
from ._loops import AsyncLoop
from ._member import GroupRecord, Member, MemberConfig
from ._request import Request, json_body, parse_object
from ._values import Start, anchor_start, start_text


class AsyncGroup:
    """A consumer group. Each loop over it is one member.

    A batch is committed when the loop asks for the record after it. When the loop ends, the member leaves and its
    unfinished batch goes to the other members.
    """

    def __init__(self, connection: Connection, path: str, start: Start, config: MemberConfig) -> None:
        self._connection, self._path, self._start, self._config = connection, path, start, config

    def __aiter__(self) -> AsyncIterator[GroupRecord]:
        return aiter(self.records())

    def records(self) -> AsyncLoop[GroupRecord]:
        """Return the loop of a new member, which can also be closed from outside."""
        return AsyncLoop(Member(self._connection, self._path, anchor_start(self._start), self._config))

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
