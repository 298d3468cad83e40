"""Running a handler on the records of a consumer group."""

import threading
from collections.abc import Callable
from itertools import count

from ._handlers import HandlerMisuseError
from ._member import GroupRecord, Member
from ._supervisor import ShutdownError, Supervisor
from ._waiting import wait_error


class ProcessedRecord(GroupRecord):
    """A record for one call of a group's handler. Its effects join those of the batch only if the call returns."""

    __slots__ = ("canceled",)

    def __init__(self, record: GroupRecord) -> None:
        super().__init__(record._line, record.tx._begin_nested())
        self.canceled = threading.Event()
        """Set at the timeout or the shutdown deadline. The handler should then return."""

    def _revoke(self) -> None:
        self.tx._ended = True
        self.canceled.set()


class GroupWorker:
    """Handles the records of one member, one at a time."""

    def __init__(
        self,
        supervisor: Supervisor,
        member: Member,
        handler: Callable[[ProcessedRecord], object],
        on_error: Callable[[Exception, ProcessedRecord], object] | None,
    ) -> None:
        self._supervisor, self._member, self._handler, self._on_error = supervisor, member, handler, on_error

    async def run(self) -> None:
        """Work until the supervisor stops, and then leave the group. Only a finished batch is committed."""
        member = self._member
        self._supervisor.stopping.subscribe(member.stop)
        try:
            while await self._step():
                pass
        finally:
            try:
                await member.close()
            finally:
                member.cancel_close()  # the shutdown deadline has passed, unless it is finished
            member.notify()

    async def _step(self) -> bool:
        record = self._member.poll()
        if self._supervisor.should_stop():
            return False
        return await (self._member.fill() if record is None else self._handle(record))

    async def _handle(self, record: GroupRecord) -> bool:
        """Return False if the worker stopped before the record was finished."""
        for retry in count(1):
            call = ProcessedRecord(record)
            failure = await self._supervisor.call(lambda: self._handler(call), call._revoke)  # noqa: B023 (awaited)
            call.tx._ended = True
            if (cause := wait_error(failure)) is None:
                break
            if not await self._supervisor.waiter.pause(cause, retry):
                return False
            if self._member.fenced:
                return True
        if isinstance(failure, ShutdownError):
            return False
        if failure is not None:
            if (on_error := self._on_error) is None or isinstance(failure, HandlerMisuseError):
                raise failure
            call = ProcessedRecord(record)
            await self._supervisor.callback(lambda: on_error(failure, call))
        record.tx._commit_nested(call.tx)
        return True
