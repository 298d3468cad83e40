"""Caches and counters."""

from collections.abc import Callable
from typing import Generic, Literal, TypeVar

import httpx

from ._connection import Connection
from ._errors import QuireError, invalid
from ._loops import AsyncLoop, Listing
from ._newrecord import key_query
from ._records import CacheItem, Change, GapHandler, Sum, decode_item, decode_sum
from ._request import Line, Query, Request, parse_object, parse_version, topic_path, with_query, write_headers
from ._transaction import Transaction
from ._values import Bytes, Duration, duration_text, encode_value, to_bytes
from ._watch import Watch

T = TypeVar("T")

Consistency = Literal["lease", "quorum", "stale-ok"]
"""lease asks the leader, quorum also confirms its leadership, and stale-ok may return an old value."""


def _expiry(ttl: Duration | None, keep_ttl: bool = False) -> Query:
    return {"ttl": None if ttl is None else duration_text("ttl", ttl), "keep-ttl": "true" if keep_ttl else None}


def _parse_sum(response: httpx.Response) -> int:
    if not response.content.endswith(b"\n"):
        raise ValueError("digits may be missing")
    return int(response.content)


class _Keys(Generic[T]):
    """What caches and counters have in common."""

    def __init__(self, connection: Connection, topic: str, decode: Callable[[Line], T]) -> None:
        self._connection, self._topic, self._decode = connection, topic, decode
        self._path = f"{topic_path(topic)}/keys"

    def scan(self, prefix: Bytes = "") -> AsyncLoop[T]:
        """List all keys with a prefix. It is not a snapshot: keys that change meanwhile may have either value."""
        return AsyncLoop(Listing(self._connection, self._path, {"prefix": to_bytes("a prefix", prefix)}, self._decode))

    def watch(
        self,
        *,
        key: Bytes | None = None,
        prefix: Bytes | None = None,
        retained: bool = False,
        on_gap: GapHandler | None = None,
    ) -> AsyncLoop[Change[T]]:
        """Follow changes, in order for each key. With `retained`, a snapshot comes first and after each gap."""
        if key is not None and prefix is not None:
            raise invalid("a watch takes a key or a prefix, not both")
        query = {"prefix": to_bytes("a prefix", prefix or "")} if key is None else key_query(key)
        path = with_query(self._path, {**query, "retained": "true" if retained else None})
        return AsyncLoop(Watch(self._connection, path, retained, on_gap, self._decode))

    async def _get(self, key: Bytes, consistency: Consistency | None, version: str | None = None) -> T:
        path = with_query(self._path, {**key_query(key), "json": "true", "read": consistency, "version": version})
        return self._decode(await self._connection.call(Request("GET", path), parse_object))

    def _write(self, method: str, action: str, key: Bytes, query: Query, headers: dict[str, str]) -> Request:
        path = with_query(self._path + action, {**key_query(key), **query})
        return Request(method, path, headers=headers, write="idempotent", topic=self._topic)


class AsyncCache(_Keys[CacheItem]):
    """Holds the newest value of each key. Only the first write to a key with a given message_id is applied."""

    def __init__(self, connection: Connection, topic: str) -> None:
        super().__init__(connection, topic, decode_item)

    async def get(
        self,
        key: Bytes,
        *,
        consistency: Consistency | None = None,
        version: str | None = None,
        tx: Transaction | None = None,
    ) -> CacheItem | None:
        """Return a key's value, or None if it has none. With `version`, return that value if it is still stored.

        With `tx`, observe that transaction's own writes, whose version is empty.
        """
        if tx is not None and version is None and (own := (self._topic, to_bytes("a key", key))) in tx._writes:
            value = tx._writes[own]
            return None if value is None else CacheItem(key=own[1], value=value, version="", expires=None)
        try:
            return await self._get(key, consistency, version)
        except QuireError as error:
            if error.code != "key_not_found":
                raise
            return None

    async def put(
        self,
        key: Bytes,
        value: object,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        if_version: str | None = None,
        if_absent: bool = False,
        message_id: str | None = None,
    ) -> str:
        """Set a key's value, and return the new version. A condition that does not hold raises condition_failed."""
        request = self._write("PUT", "", key, _expiry(ttl, keep_ttl), write_headers(message_id, if_version, if_absent))
        request.body = encode_value(value)
        return await self._connection.call(request, parse_version)

    async def delete(self, key: Bytes, *, if_version: str | None = None, message_id: str | None = None) -> None:
        """Delete a key. It succeeds if the key has no value."""
        await self._connection.send(self._write("DELETE", "", key, {}, write_headers(message_id, if_version)))

    async def touch(self, key: Bytes, ttl: Duration, *, if_version: str | None = None) -> str:
        """Reset a key to expire after `ttl`, or never for 0, and return its version."""
        request = self._write("POST", "/touch", key, _expiry(ttl), write_headers(None, if_version))
        return await self._connection.call(request, parse_version)


class AsyncCounter(_Keys[Sum]):
    """Holds an exact 64-bit sum for each key. Only the first write to a key with a given message_id is applied."""

    def __init__(self, connection: Connection, topic: str) -> None:
        super().__init__(connection, topic, decode_sum)

    async def add(
        self,
        key: Bytes,
        delta: int = 1,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        message_id: str | None = None,
    ) -> int:
        """Add a whole number, which may be negative, and return the new sum. A retried add is counted once."""
        if not isinstance(delta, int):
            raise invalid(f"delta must be an int, got {delta!r}")
        query = {"delta": int(delta), **_expiry(ttl, keep_ttl)}
        return await self._connection.call(
            self._write("POST", "/add", key, query, write_headers(message_id)), _parse_sum
        )

    async def get(self, key: Bytes, *, consistency: Consistency | None = None) -> int:
        """Return a key's sum, which is 0 if nothing was added."""
        return (await self._get(key, consistency)).sum

    async def delete(self, key: Bytes, *, message_id: str | None = None) -> None:
        """Delete a key, which resets its sum to 0."""
        await self._connection.send(self._write("DELETE", "", key, {}, write_headers(message_id)))

    async def touch(self, key: Bytes, ttl: Duration) -> None:
        """Reset a key to expire after `ttl`, or never for 0."""
        await self._connection.send(self._write("POST", "/touch", key, _expiry(ttl), write_headers()))
