"""Logs."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Unpack

from ._connection import Connection
from ._errors import invalid
from ._group import AsyncGroup
from ._member import MemberConfig
from ._newrecord import Fields, encode_line, encode_query, key_query
from ._producer import AsyncProducer
from ._queue import AsyncQueue
from ._reading import AsyncReading, Stream
from ._records import MESSAGE_ID_HEADER, GapHandler, Record
from ._request import (
    Request,
    json_body,
    parse_object,
    parse_record_page,
    parse_version,
    topic_path,
    with_query,
    write_headers,
)
from ._sender import upload, upload_for_id
from ._values import Bytes, Duration, Start, duration_text, encode_value, seconds, start_text, to_bytes


@dataclass(frozen=True)
class Enqueued:
    """The result of `enqueue`."""

    id: str
    """Identifies the job in `job_status`, `cancel_job` and the console. It is empty if a duplicate's job is gone."""
    duplicate: bool
    """Whether nothing was added, because a job with this message ID and key was already stored.

    That job may have been canceled since. If a response was lost, an earlier attempt of this call may have stored it.
    """


class AsyncTopic:
    """A log, which can be read as a stream, by a consumer group or as a work queue.

    Text and bytes are stored unchanged, and other values as JSON.
    """

    def __init__(self, connection: Connection, name: str) -> None:
        self._connection, self.name = connection, name
        self._records_path = f"{topic_path(name)}/records"

    async def append(self, value: object, **fields: Unpack[Fields]) -> None:
        """Append one record, and return when a majority of replicas has it on disk."""
        line = encode_line(value, fields, self.name, self._connection.tracing)
        await upload(self._connection, self.name, write_headers(), [line])

    async def append_with_id(self, value: object, **fields: Unpack[Fields]) -> str:
        """Append one record and return its ID, which identifies its job in every queue. It needs feature level 9.

        For a duplicate message_id it returns the ID of the first record, or "" if that has been removed.
        """
        return (await self.enqueue(value, **fields)).id

    async def enqueue(self, value: object, **fields: Unpack[Fields]) -> Enqueued:
        """Like append_with_id, but also return whether the record was a duplicate."""
        line = encode_line(value, fields, self.name, self._connection.tracing)
        record_id, duplicate = await upload_for_id(self._connection, self.name, line)
        # Without a message ID, the broker can only have recognized a retry of this call.
        named = fields.get("message_id") is not None or MESSAGE_ID_HEADER in (fields.get("headers") or ())
        return Enqueued(record_id, duplicate and named)

    async def append_if(
        self, value: object, *, if_version: str | None = None, if_absent: bool = False, **fields: Unpack[Fields]
    ) -> str:
        """Append a record if its key meets a condition, and return the key's new version. It needs key_index."""
        if if_version is None and not if_absent:
            raise invalid("append_if needs if_version or if_absent", "use append for a record without a condition")
        query, message_id = encode_query(fields, self.name, self._connection.tracing)
        headers = {**write_headers(message_id, if_version, if_absent), "Content-Type": "application/octet-stream"}
        path = with_query(self._records_path, query)
        request = Request("POST", path, encode_value(value), headers, write="idempotent", topic=self.name)
        return await self._connection.call(request, parse_version)

    def producer(self, name: str | None = None) -> AsyncProducer:
        """Return a producer. Of all producers of a topic with the same name, only the newest can write."""
        return AsyncProducer(self._connection, self.name, name)

    def read(
        self,
        start: Start = "start",
        *,
        key: Bytes | None = None,
        key_prefix: Bytes | None = None,
        until_end: bool = False,
        on_gap: GapHandler | None = None,
    ) -> AsyncReading:
        """Read records, in order for each key. With `until_end`, stop at the end instead of waiting for more."""
        query = {
            **({} if key is None else key_query(key)),
            "key-prefix": None if key_prefix is None else to_bytes("key_prefix", key_prefix),
        }
        return AsyncReading(Stream(self._connection, self._records_path, start, query, until_end, on_gap))

    async def end_cursor(self) -> str:
        """Return a cursor at the current end. A read from it receives every record that is appended afterwards."""
        request = Request("GET", with_query(self._records_path, {"from": "end", "max": 1}))
        return (await self._connection.call(request, parse_record_page)).cursor

    async def event_source_url(self, start: Start = "start", *, ttl: Duration = "10m") -> str:
        """Return a URL for a browser's EventSource, with a short-lived token that can only read this topic."""
        body = json_body({"topics": [self.name], "ttl": duration_text("ttl", ttl)})
        token = await self._connection.call(
            Request("POST", "/v1/read-tokens", body), lambda r: parse_object(r)["token"]
        )
        query = {"from": start_text(start), "access_token": token or None}  # a broker without logins has no tokens
        return self._connection.address + with_query(self._records_path, query)

    def group(
        self,
        name: str,
        *,
        member: str | None = None,
        start: Start = "start",
        max_records: int = 100,
        session: Duration = 30,
        on_gap: GapHandler | None = None,
        on_fenced: Callable[[list[Record]], object] | None = None,
    ) -> AsyncGroup:
        """Return a consumer group, whose members share the topic's keys.

        `start` applies if the group does not exist yet. `max_records` limits a batch, which is the most that a crash
        delivers again. If a member is silent for `session`, the group reassigns its keys; `on_fenced` then receives
        the records that the loop got but could not commit, and the loop joins again. `member` names the member in the
        console. The default is HOST:PID.
        """
        config = MemberConfig(member, max_records, seconds("session", session) or 30, on_gap, on_fenced)
        return AsyncGroup(self._connection, self.name, name, start, config)

    def queue(self, name: str, *, lease: Duration = 30, consumer: str | None = None) -> AsyncQueue:
        """Return a work queue. `lease` is how long a job stays claimed without an extension.

        `consumer` names this worker in the console. The default is HOST:PID.
        """
        return AsyncQueue(self._connection, self.name, name, lease, consumer)
