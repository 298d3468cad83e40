"""A producer's queue of records, and its rules for batching and failure."""

import threading
from collections import deque
from dataclasses import replace
from typing import Protocol

from ._errors import QuireError, log

_MAX_UPLOAD_BYTES = 512 << 10
_MAX_UPLOAD_RECORDS = 10_000
_MAX_QUEUED_BYTES = 32 << 20
_MAX_QUEUED_RECORDS = 50_000
# After a rejected record, uploads restart at one record and grow by this factor with each success.
_UPLOAD_GROWTH = 8


class Result(Protocol):
    """The future of a record."""

    def set_result(self, result: None, /) -> None: ...
    def set_exception(self, exception: BaseException, /) -> None: ...


class Backlog:
    """Any thread may add records. One task at a time takes uploads and reports their outcome.

    A record that the broker rejects for its own content fails alone. Any other failure also fails all records that are
    queued behind it, so that none of them overtakes a record that the caller may send again.
    """

    def __init__(self) -> None:
        # The sending task never takes this lock, so a signal handler that interrupts `add` can wait for a flush.
        self._adding = threading.RLock()
        self._records: deque[tuple[bytes, Result]] = deque()
        self._added_bytes = self._completed_bytes = 0
        self._upload_records = _MAX_UPLOAD_RECORDS
        self.first_failure: BaseException | None = None

    def __len__(self) -> int:
        return len(self._records)

    @property
    def full(self) -> bool:
        return self._added_bytes - self._completed_bytes >= _MAX_QUEUED_BYTES or len(self) >= _MAX_QUEUED_RECORDS

    def add(self, line: bytes, result: Result) -> None:
        with self._adding:
            self._records.append((line, result))
            self._added_bytes += len(line)

    def next_upload(self) -> list[bytes]:
        """Return the lines to send next. They stay queued until their outcome is reported."""
        lines: list[bytes] = []
        size = 0
        for i in range(min(len(self), self._upload_records)):  # an iterator would fail if a thread adds a record
            line = self._records[i][0]
            size += len(line)
            if lines and size > _MAX_UPLOAD_BYTES:
                break
            lines.append(line)
        return lines

    def succeeded(self, sent: int) -> None:
        self._complete(sent, None)
        self._upload_records = min(self._upload_records * _UPLOAD_GROWTH, _MAX_UPLOAD_RECORDS)

    def failed(self, sent: int, error: QuireError) -> None:
        # `records` is a count, not a position: it includes any records that were stored after the failed line.
        stored = min(error.records, (error.line or 1) - 1)
        self._complete(stored, None)
        ambiguous = error.unknown or error.records > stored
        if ambiguous or not _is_about_content(error):
            self._complete(sent - stored, replace(error, unknown=ambiguous))
            detail = f"the record was not sent because an earlier one failed: {error.detail}"
            self._complete(len(self._records), QuireError(error.code, detail, error.hint, error.again))
        elif sent == 1:
            self._complete(1, error)
        else:
            # `line` can be the start of a rejected batch, so a record is blamed only after it has failed alone.
            self._upload_records = 1

    def _complete(self, count: int, error: QuireError | None) -> None:
        records = [self._records.popleft() for _ in range(count)]
        self._completed_bytes += sum(len(line) for line, _ in records)
        if error is not None and records:
            log.warning("%d records failed: %s", count, error)
            self.first_failure = self.first_failure or error
        for _, result in records:
            if error is None:
                result.set_result(None)
            else:
                result.set_exception(error)


def _is_about_content(error: QuireError) -> bool:
    return error.code in ("record_too_large", "batch_too_large") or (
        error.code == "invalid_argument" and error.line is not None
    )
