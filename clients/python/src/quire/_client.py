"""The asyncio client."""

from collections.abc import Sequence
from typing import Any, Literal, Self, Unpack

from ._aioruntime import AsyncioRuntime
from ._connection import Connection
from ._keys import AsyncCache, AsyncCounter
from ._loops import AsyncLoop, Listing
from ._options import Options
from ._request import Request, json_body, parse_object, topic_path, with_query, write_headers
from ._topic import AsyncTopic
from ._transaction import Transaction, send_commit
from ._values import encode_settings


class AsyncQuire:
    """A client of one cluster. Several event loops may use it, one after another or at once.

    `addresses` are HTTP addresses of brokers, as a list or separated by commas, or a credential URL from
    `quire access create`. The default is QUIRE_URL, then QUIRE_HTTP, then http://127.0.0.1:4680.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[Options]) -> None:
        self._connection = Connection(AsyncioRuntime(), addresses, options)

    @classmethod
    def _on(cls, connection: Connection) -> Self:
        client = cls.__new__(cls)
        client._connection = connection
        return client

    def topic(self, name: str) -> AsyncTopic:
        """Return a handle for an existing log."""
        return AsyncTopic(self._connection, name)

    def cache(self, name: str) -> AsyncCache:
        """Return a handle for an existing cache. It can also read the keys of a log with key_index."""
        return AsyncCache(self._connection, name)

    def counter(self, name: str) -> AsyncCounter:
        """Return a handle for an existing counter."""
        return AsyncCounter(self._connection, name)

    def transaction(self) -> Transaction:
        """Return an empty transaction, for `commit` or `Queue.commit`."""
        return Transaction(self._connection.tracing)

    async def commit(self, tx: Transaction, *, message_id: str | None = None) -> bool:
        """Apply the effects of a transaction that has no input, all or nothing. Return whether it was a repetition.

        Nothing changes if a transaction with the same message ID and the same first topic has committed within that
        topic's duplicate-window. The default ID is random, which covers the client's own retries.
        """
        headers = write_headers(message_id)
        return tx.size > 0 and (await send_commit(self._connection, "/v1/commit", tx, headers=headers))["repeated"]

    async def create(
        self, /, name: str, type: Literal["log", "cache", "counter"] = "log", **settings: str | int | bool
    ) -> bool:
        """Create a topic. Return False if it already exists with this type and these settings."""
        body = json_body({"type": type, "settings": encode_settings(settings)})
        response = await self._connection.send(Request("PUT", topic_path(name), body, write="idempotent"))
        return response.status_code == 201

    async def describe(self, name: str) -> dict[str, Any]:
        """Return a topic's settings and size."""
        return await self._connection.call(Request("GET", topic_path(name)), parse_object)

    async def configure(self, /, name: str, **settings: str | int | bool) -> None:
        """Change some of a topic's settings."""
        body = json_body({"settings": encode_settings(settings)})
        await self._connection.send(Request("PATCH", topic_path(name), body, write="idempotent"))

    def topics(self) -> AsyncLoop[dict[str, Any]]:
        """List the name and type of each topic."""
        return AsyncLoop(Listing(self._connection, "/v1/topics", {}, lambda line: line))

    async def delete(self, name: str) -> None:
        """Delete a topic and all its records."""
        await self._connection.send(Request("DELETE", with_query(topic_path(name), {"confirm": name}), write="once"))

    async def close(self) -> None:
        """Wait for queued records and for members that are leaving their groups, and close the connections."""
        await self._connection.runtime.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
