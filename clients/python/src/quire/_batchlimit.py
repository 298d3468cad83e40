"""The size of a group member's batches."""

from ._errors import QuireError

# A smaller limit doubles in about 70 commits. It grows slowly because each rejected batch makes the member join again.
_GROWTH = 1.01


class BatchLimit:
    """The number of records to ask for. It is below the maximum after a batch did not fit in one transaction."""

    def __init__(self, max_records: int) -> None:
        self._max = max_records
        self._limit: float = max_records

    @property
    def records(self) -> int:
        return int(self._limit) if self._limit < self._max else self._max

    def shrink(self, error: QuireError, records: int) -> bool:
        """Lower the limit if a batch of fewer records can avoid the error, and return whether it did."""
        if records < 2 or error.code not in ("batch_too_large", "not_atomic"):
            return False
        # not_atomic means that several records had a condition.
        self._limit = 1 if error.code == "not_atomic" else records // 2
        return True

    def grow(self) -> None:
        """Raise the limit after a commit."""
        self._limit = min(self._limit * _GROWTH, self._max)
