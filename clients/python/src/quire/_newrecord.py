"""Encoding of records to append."""

import base64
import json
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import TypedDict

from ._errors import invalid
from ._records import MESSAGE_ID_HEADER
from ._request import Query
from ._tracing import Tracing
from ._values import Bytes, Duration, check_id, duration_text, encode_value, seconds, time_text, to_bytes


class Fields(TypedDict, total=False):
    """The optional parts of a record."""

    key: Bytes | None
    headers: Mapping[str, Bytes] | None
    time: datetime | None
    """The event time. Default: the time at which the broker receives the record."""
    message_id: str | None
    """Within the topic's duplicate-window, only the first record with this ID and key is stored."""
    delay: Duration | datetime | None
    """Queues deliver the record only after this long, or at this time. Other readers see it at once."""


_encode_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


def to_wire(data: bytes) -> str | dict[str, str]:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def _headers(fields: Fields, topic: str, tracing: Tracing | None) -> dict[str, bytes]:
    if unknown := fields.keys() - Fields.__optional_keys__:
        raise TypeError(f"unknown record fields: {', '.join(sorted(unknown))}")
    headers = {name: to_bytes(f"the header {name!r}", value) for name, value in (fields.get("headers") or {}).items()}
    if tracing is not None and "traceparent" not in headers:
        headers.update({name: value.encode() for name, value in tracing.inject(topic).items()})
    if (message_id := fields.get("message_id")) is not None:
        headers[MESSAGE_ID_HEADER] = check_id("message_id", message_id).encode()
    return headers


def encode_line(value: object, fields: Fields, topic: str, tracing: Tracing | None) -> bytes:
    """Encode a record as one line of an upload, including the line break."""
    return (_encode_json(record_fields(value, fields, topic, tracing)) + "\n").encode()


def record_fields(value: object, fields: Fields, topic: str, tracing: Tracing | None) -> dict[str, object]:
    """Return the JSON fields of a record."""
    line: dict[str, object] = {"value": to_wire(encode_value(value))}
    if (key := fields.get("key")) is not None:
        line["key"] = to_wire(to_bytes("a key", key))
    if headers := _headers(fields, topic, tracing):
        line["headers"] = {name: to_wire(data) for name, data in headers.items()}
    if (time := fields.get("time")) is not None:
        line["time"] = time_text(time)
    if (delay := fields.get("delay")) is not None:
        due = delay if isinstance(delay, datetime) else datetime.now(UTC) + timedelta(seconds=seconds("delay", delay))
        line["not_before"] = time_text(due)
    return line


def encode_query(fields: Fields, topic: str, tracing: Tracing | None) -> tuple[Query, str | None]:
    """Return the query and the message ID for the route that takes a single value as its body."""
    headers = _headers(fields, topic, tracing)
    message_id = headers.pop(MESSAGE_ID_HEADER, None)
    for name in headers:
        if not name or "=" in name:
            raise invalid(f'in a conditional append, a header name must not be empty or contain "=", got {name!r}')
    key, time, delay = fields.get("key"), fields.get("time"), fields.get("delay")
    if isinstance(delay, datetime):
        delay = max(delay.timestamp() - datetime.now(UTC).timestamp(), 0)
    query: Query = {
        **({} if key is None else key_query(key)),
        "header": [name.encode() + b"=" + data for name, data in headers.items()],
        "time": None if time is None else time_text(time),
        "delay": None if delay is None else duration_text("delay", delay),
    }
    return query, None if message_id is None else message_id.decode()


def key_query(key: Bytes) -> Query:
    return {"key": key} if isinstance(key, str) else {"key64": base64.b64encode(to_bytes("a key", key))}
