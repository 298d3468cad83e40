"""What reads return."""

import base64
import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic, Literal, TypeVar

from ._errors import QuireError, log
from ._request import Line

T = TypeVar("T")

MESSAGE_ID_HEADER = "quire-message-id"


def from_wire(wire: Any) -> bytes:
    """Decode bytes from JSON, where they are a string if they are valid UTF-8."""
    return wire.encode() if isinstance(wire, str) else base64.b64decode(wire["base64"])


def optional_time(text: str | None) -> datetime | None:
    return None if text is None else datetime.fromisoformat(text)


class Record:
    """A record that was read from a topic."""

    __slots__ = ("_line",)

    def __init__(self, line: Line) -> None:
        self._line = line

    def __repr__(self) -> str:
        return f"{type(self).__name__}(key={self.key!r}, value={self.value[:80]!r})"

    @property
    def key(self) -> bytes | None:
        key = self._line.get("key")
        return None if key is None else from_wire(key)

    @property
    def value(self) -> bytes:
        return from_wire(self._line.get("value") or "")

    @property
    def text(self) -> str:
        """The value as UTF-8. Invalid bytes become U+FFFD."""
        return self.value.decode(errors="replace")

    def json(self) -> Any:
        return json.loads(self.value)

    @property
    def headers(self) -> dict[str, bytes]:
        """The headers. If a name repeats, the last value wins.

        The message ID and the quire-original- headers are left out, so that the headers can be copied to a new record
        without making it a duplicate. Read them with `header`.
        """
        names = self._line.get("headers") or ()
        return {
            name: self.header(name) or b""
            for name in names
            if name != MESSAGE_ID_HEADER and not name.startswith("quire-original-")
        }

    def header(self, name: str) -> bytes | None:
        value = (self._line.get("headers") or {}).get(name)
        return None if value is None else from_wire((value[-1] if isinstance(value, list) else value) or "")

    @property
    def time(self) -> datetime:
        """The event time that the producer set."""
        return datetime.fromisoformat(self._line["time"])

    @property
    def append_time(self) -> datetime:
        return datetime.fromisoformat(self._line["append_time"])

    @property
    def id(self) -> str:
        """An ID that stays the same when the record is delivered again. It is empty outside groups and queues."""
        return self._line.get("record_id") or self._line.get("id") or ""

    @property
    def original_id(self) -> str | None:
        """For a redriven dead letter, the ID of the record that it repeats. Prefer it to `id` for deduplication."""
        value = self.header("quire-original-id")
        return None if value is None else value.decode(errors="replace")

    @property
    def redriven(self) -> bool:
        """Whether the job was a dead letter of a topic that is read by key. Later changes may have come before it."""
        return bool(self._line.get("redriven"))

    @property
    def version(self) -> str | None:
        """The key's version after this record. It is set only when reading a single key."""
        return self._line.get("version")

    @property
    def deleted(self) -> bool:
        """Whether the record deletes its key from a cache."""
        return bool(self._line.get("deleted"))

    @property
    def delta(self) -> int | None:
        """In a counter topic, the number that this record added."""
        return self._line.get("delta")

    @property
    def sum(self) -> int | None:
        """In a counter topic, the key's sum after this record."""
        return self._line.get("sum")

    @property
    def expires(self) -> datetime | None:
        return optional_time(self._line.get("expires"))


@dataclass(frozen=True)
class Gap:
    """Records that a reader missed, for example because retention deleted them."""

    reason: str
    records: int | None
    """The number of missed records, if it is known."""


GapHandler = Callable[[Gap], object]


def report_gap(line: Line, on_gap: GapHandler | None) -> None:
    gap = Gap(line.get("reason", ""), line.get("records"))
    if on_gap is not None:
        on_gap(gap)
    else:
        log.warning("%s records are missing: %s", "some" if gap.records is None else gap.records, gap.reason)


@dataclass(frozen=True)
class CacheItem:
    """A key of a cache with its value."""

    key: bytes
    value: bytes
    version: str
    expires: datetime | None

    @property
    def text(self) -> str:
        """The value as UTF-8. Invalid bytes become U+FFFD."""
        return self.value.decode(errors="replace")

    def json(self) -> Any:
        return json.loads(self.value)


def decode_item(line: Line) -> CacheItem:
    value = from_wire(line.get("value") or str(line.get("sum", "")))
    return CacheItem(
        from_wire(line.get("key") or ""), value, line.get("version", ""), optional_time(line.get("expires"))
    )


@dataclass(frozen=True)
class Sum:
    """A key of a counter with its sum."""

    key: bytes
    sum: int
    expires: datetime | None


def decode_sum(line: Line) -> Sum:
    if "sum" not in line:
        raise QuireError("wrong_topic_type", "the topic is not a counter", "read it with Quire.cache")
    return Sum(from_wire(line.get("key") or ""), line["sum"], optional_time(line.get("expires")))


@dataclass(frozen=True)
class Change(Generic[T]):
    """An event of a watch. Expiry has no event.

    A snapshot consists of the puts between resync-begin and resync-end, and keys that it leaves out have no value.
    If a snapshot is interrupted, a new one starts with resync-begin.
    """

    type: Literal["put", "deleted", "resync-begin", "resync-end"]
    key: bytes | None = None
    item: T | None = None
    """The new state of the key, for a put."""


@dataclass(frozen=True)
class JobError:
    """A failed attempt of a job."""

    attempt: int
    time: datetime
    consumer: str
    """The name of the worker, or "" if it is unknown."""
    reason: str


def decode_errors(line: Line) -> tuple[JobError, ...]:
    return tuple(
        JobError(e.get("attempt", 0), datetime.fromisoformat(e["time"]), e.get("consumer", ""), e.get("reason", ""))
        for e in line.get("errors") or ()
    )


@dataclass(frozen=True)
class DeadLetter:
    """A job that was rejected or has used up its attempts."""

    id: str
    attempts: int
    reason: str
    died: datetime | None
    record: Record
    errors: tuple[JobError, ...] = ()
    """The last few failed attempts, oldest first. They need feature level 10."""

    @property
    def key(self) -> bytes | None:
        return self.record.key

    @property
    def value(self) -> bytes:
        return self.record.value

    @property
    def text(self) -> str:
        """The value as UTF-8. Invalid bytes become U+FFFD."""
        return self.record.text

    def json(self) -> Any:
        return self.record.json()


def decode_dead_letter(line: Line) -> DeadLetter:
    attempts, reason, died = line.get("attempts", 0), line.get("reason", ""), optional_time(line.get("died"))
    return DeadLetter(line["id"], attempts, reason, died, Record(line), decode_errors(line))
