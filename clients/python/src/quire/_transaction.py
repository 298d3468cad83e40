"""Transactions."""

import math
import re
from collections import ChainMap
from collections.abc import MutableMapping
from dataclasses import replace
from typing import Unpack, cast

import httpx

from ._connection import Connection
from ._errors import QuireError, invalid
from ._gate import Gate
from ._newrecord import Fields, record_fields, to_wire
from ._request import Line, Request, json_body, parse_object
from ._tracing import Tracing
from ._values import Bytes, Duration, duration_text, encode_value, to_bytes

SETUP_ERRORS = ("not_supported", "not_permitted", "topic_not_found", "wrong_topic_type", "no_key_index")
"""These depend on the broker's topics, permissions or version, so every other transaction would fail too."""

# The broker closes the connection on a longer body, which would hide its error and look like an outage.
_MAX_BODY_BYTES = 8 << 20


class Transaction:
    """Collects effects on any topics, and sends nothing until it is committed with its input.

    At most one transaction commits for an input, and each of its effects is then applied exactly once. One effect may
    have a condition. Use `job.tx` in a queue, `record.tx` in a group, and `quire.transaction()` otherwise. Its methods
    do not block, and are the same in both APIs.
    """

    def __init__(self, tracing: Tracing | None = None) -> None:
        self._tracing = tracing
        self._effects: list[dict[str, object]] = []
        # The last value of each key, which is None after a delete.
        self._writes: MutableMapping[tuple[str, bytes], bytes | None] = {}
        self._ended = False

    @property
    def size(self) -> int:
        """The number of effects."""
        return len(self._effects)

    def append(
        self,
        topic: str,
        value: object,
        *,
        if_version: str | None = None,
        if_absent: bool = False,
        **fields: Unpack[Fields],
    ) -> None:
        """Append a record to a log. A condition needs a log with key_index."""
        data = encode_value(value)
        record = record_fields(data, fields, topic, self._tracing)
        self._add(append=topic, **record, if_version=if_version, if_absent=if_absent)
        if (key := fields.get("key")) is not None:
            self._writes[topic, to_bytes("a key", key)] = data

    def put(
        self,
        topic: str,
        key: Bytes,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        if_version: str | None = None,
        if_absent: bool = False,
    ) -> None:
        """Set a key of a cache. The value is encoded like that of a record."""
        name, data = to_bytes("a key", key), encode_value(value)
        options = {"ttl": _ttl(ttl), "keep_ttl": keep_ttl, "if_version": if_version, "if_absent": if_absent}
        self._add(put=topic, key=to_wire(name), value=to_wire(data), **options)
        self._writes[topic, name] = data

    def delete(self, topic: str, key: Bytes, *, if_version: str | None = None) -> None:
        """Delete a key of a cache or counter."""
        name = to_bytes("a key", key)
        self._add(delete=topic, key=to_wire(name), if_version=if_version)
        self._writes[topic, name] = None

    def add(
        self, topic: str, key: Bytes, delta: int = 1, *, ttl: Duration | None = None, keep_ttl: bool = False
    ) -> None:
        """Add a whole number to a key of a counter."""
        if not isinstance(delta, int) or isinstance(delta, bool):
            raise invalid(f"delta must be a whole number, got {delta!r}")
        self._add(add=topic, key=to_wire(to_bytes("a key", key)), delta=delta, ttl=_ttl(ttl), keep_ttl=keep_ttl)

    def _begin_nested(self) -> "Transaction":
        """Return a transaction that sees the writes of this one, and changes it only through _commit_nested."""
        nested = Transaction(self._tracing)
        nested._writes = ChainMap({}, self._writes)
        return nested

    def _commit_nested(self, nested: "Transaction") -> None:
        nested._ended = True
        self._effects += nested._effects
        self._writes.update(cast(ChainMap[tuple[str, bytes], bytes | None], nested._writes).maps[0])

    def _add(self, **fields: object) -> None:
        if self._ended:
            raise invalid(
                "the transaction has ended, because its job or batch is finished", "wait for all work that adds effects"
            )
        self._effects.append({name: value for name, value in fields.items() if value is not False})


def _ttl(ttl: Duration | None) -> str | None:
    return None if ttl is None else duration_text("ttl", ttl)


def _parse_commit(response: httpx.Response) -> Line:
    line = parse_object(response)
    return {**line, "repeated": line["repeated"]}


async def send_commit(
    connection: Connection,
    path: str,
    tx: Transaction,
    *,
    headers: dict[str, str] | None = None,
    timeout: float = math.inf,
    retry_refusals: bool = True,
    gate: Gate | None = None,
    **input_fields: object,
) -> Line:
    """Send a transaction. The broker answers a retry with the first result."""
    body = json_body({**input_fields, "effects": tx._effects})
    if len(body) > _MAX_BODY_BYTES:
        detail = f"the transaction's request has {len(body)} bytes, but the limit is {_MAX_BODY_BYTES}"
        raise QuireError("batch_too_large", detail, "split the transaction")
    request = Request(
        "POST", path, body, headers or {}, write="idempotent", timeout=timeout, retry_refusals=retry_refusals, gate=gate
    )
    try:
        return await connection.call(request, _parse_commit)
    except QuireError as error:
        if error.code == "invalid_argument" and re.fullmatch("route .* not found", error.detail):
            detail = "the broker is too old to support transactions"
            raise replace(error, code="not_supported", detail=detail, hint="upgrade it") from None
        raise
