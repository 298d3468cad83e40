"""A parser for server-sent events."""

from dataclasses import dataclass


@dataclass
class Event:
    """A broker also sends events that have only an ID."""

    id: str | None = None
    type: str = ""
    data: bytes = b""


class EventParser:
    """Splits a stream into events. It never returns an event that was cut short."""

    def __init__(self) -> None:
        self._partial = b""
        self._event = Event()

    def push(self, chunk: bytes) -> list[Event]:
        *lines, self._partial = (self._partial + chunk).split(b"\n")
        events = []
        for line in lines:
            name, colon, value = line.removesuffix(b"\r").partition(b":")
            value = value.removeprefix(b" ")
            if name == b"id":
                self._event.id = value.decode()
            elif name == b"event":
                self._event.type = value.decode()
            elif name == b"data":
                self._event.data += value + b"\n"
            elif not name and not colon and self._event != Event():
                events.append(self._event)
                self._event = Event()
        return events
