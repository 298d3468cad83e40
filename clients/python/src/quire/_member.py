"""Membership in a consumer group."""

import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace

from ._batchlimit import BatchLimit
from ._connection import Connection
from ._errors import QuireError, log
from ._loops import Source
from ._records import GapHandler, Record, report_gap
from ._request import POLL_WAIT, Line, Page, Request, json_body, parse_record_page, write_headers
from ._runtime import Task
from ._transaction import Transaction, send_commit
from ._values import duration_text
from ._waiting import Waiter, wait_error
from ._workername import default_worker_name

# Leaving only saves the other members the wait for the session to expire, so it must not delay shutdown for long.
_LEAVE_TIMEOUT = 5
_JOIN_GRACE = 2
_HEARTBEATS_PER_SESSION = 3


@dataclass(frozen=True)
class MemberConfig:
    name: str | None
    max_records: int
    session: float
    on_gap: GapHandler | None
    on_fenced: Callable[[list[Record]], object] | None


class GroupRecord(Record):
    """A record that a group delivered."""

    __slots__ = ("tx",)

    def __init__(self, line: Line, tx: Transaction) -> None:
        self._line = line
        self.tx = tx
        """Collects effects that are committed with the record's batch, all or nothing. The batch's records share it."""


class Member(Source[GroupRecord]):
    """Commits a batch when it fetches the next one, and joins again after it was fenced."""

    finishes_batch = True

    def __init__(
        self,
        connection: Connection,
        path: str,
        start: Callable[[], str],
        config: MemberConfig,
        waiter: Waiter | None = None,
    ) -> None:
        super().__init__(connection)
        self._waiter = waiter or Waiter(connection, self.ending)
        self._path, self._start, self._config = path, start, config
        self._token: str | None = None  # identifies the current batch; sending it as `done` commits the batch
        self._limit = BatchLimit(config.max_records)
        self._lines: deque[Line] = deque()
        self._uncommitted: list[Record] = []
        self._tx = Transaction(connection.tracing)  # the effects of the current batch
        self._batch_finished = False
        self._fenced = False
        self._unreported: list[Record] | None = None  # the argument of a due on_fenced call
        self._heartbeats: Task[None] | None = None
        self._joining: Task[Page] | None = None

    @property
    def fenced(self) -> bool:
        """Whether the current batch can no longer be committed."""
        return self._fenced

    def poll(self) -> GroupRecord | None:
        while self._lines and not self._fenced:
            line = self._lines.popleft()
            if line["type"] == "record":
                self._uncommitted.append(record := GroupRecord(line, self._tx))
                return record
            if line["type"] == "gap":
                report_gap(line, self._config.on_gap)
        self.notify()
        self._batch_finished = not self.closed
        return None

    def notify(self) -> None:
        records, self._unreported = self._unreported, None
        if records is not None and self._config.on_fenced is not None:
            self._config.on_fenced(records)
        elif records:
            cause = "the group reassigned this member's keys, or its transaction failed"
            log.warning("%s; %d records may be delivered again", cause, len(records))

    async def _commit_effects(self, leaving: bool) -> None:
        """Commit a finished batch that has effects. If it is canceled, another call repeats the same transaction.

        After a failure the batch counts as unfinished, so that it is never committed without its effects.
        """
        tx = self._tx
        tx._ended = True
        if tx.size == 0 or not self._batch_finished or self._fenced:
            return
        try:
            if leaving:
                await self._send_commit(_LEAVE_TIMEOUT, retry_refusals=True)
            elif not await self._waiter.persist(lambda: self._send_commit(math.inf, retry_refusals=False)):
                self._batch_finished, self._fenced = False, True
        except QuireError as error:
            self._batch_finished = False
            transient = (
                wait_error(error) or error.again or error.unknown or error.code in ("member_fenced", "condition_failed")
            )
            if not transient and not self._limit.shrink(error, len(self._uncommitted)):
                raise
            self._fenced = True

    async def _send_commit(self, timeout: float, retry_refusals: bool) -> None:
        # A mixed member commits batches without effects through `next`, which also works with older brokers.
        response = await send_commit(
            self.connection,
            f"{self._path}/commit",
            self._tx,
            timeout=timeout,
            retry_refusals=retry_refusals,
            done=self._token,
            mixed=True,
        )
        self._limit.grow()
        self._token, self._uncommitted, self._tx = response["cursor"], [], Transaction(self.connection.tracing)

    async def _fill(self) -> bool:
        await self._commit_effects(leaving=False)
        await self._stop_heartbeats()
        if not self._fenced:
            try:
                page = await self._next()
            except QuireError as error:
                if error.code != "member_fenced":
                    raise
                self._fenced = True
            else:
                self._token, self._lines = page.cursor, deque(page.lines)
                self._uncommitted, self._batch_finished = [], False
                self._tx = Transaction(self.connection.tracing)
                self._heartbeats = self.runtime.spawn(self._send_heartbeats())
                return True
        await self._release()
        return True

    async def _next(self) -> Page:
        config, limit = self._config, self._limit.records
        if self._token is not None:
            request = self._post("next", done=self._token, max=limit, wait=f"{POLL_WAIT}s")
            return await self.connection.call(replace(request, wait=POLL_WAIT, long_running=True), parse_record_page)
        # A join does not wait for records, because the member cannot leave until it has its first token.
        headers, name = write_headers(), default_worker_name() if config.name is None else config.name

        def join() -> Request:
            session = duration_text("session", config.session)
            fields = {"member": name, "from": self._start(), "session": session, "max": limit}
            return replace(self._post("next", **fields), headers=headers, long_running=True)

        self._joining = self.runtime.spawn(self.connection.call(join, parse_record_page))
        page = await self.runtime.join(self._joining)
        self._joining = None
        return page

    async def _finish_interrupted_join(self) -> None:
        """Wait briefly for the token, without which the member would hold its keys until its session expires."""
        if (task := self._joining) is not None:
            self._joining = None
            await self.runtime.wait(task.finished, timeout=_JOIN_GRACE)
            await self.runtime.cancel_and_wait(task)
            if task.error is None:
                self._token, self._batch_finished = task.result().cursor, False

    async def _send_heartbeats(self) -> None:
        interval = self._config.session / _HEARTBEATS_PER_SESSION
        due = time.monotonic()
        while not self._fenced and not self.runtime.closed:
            due = max(due + interval, time.monotonic())
            await self.runtime.sleep(due - time.monotonic())
            # Other errors need no handling: if the session expires because of them, the next commit reports it.
            if await self._is_fenced_by("heartbeat", interval, done=self._token):
                self._fenced = True  # never cleared here, because a failed transaction may have set it meanwhile

    async def _stop_heartbeats(self) -> None:
        if self._heartbeats is not None:
            await self.runtime.cancel_and_wait(self._heartbeats)

    async def _release(self) -> None:
        """Leave the group, and commit the batch if the loop has finished it."""
        await self._finish_interrupted_join()
        await self._stop_heartbeats()
        try:
            await self._commit_effects(leaving=True)
        finally:
            await self._leave()

    async def _leave(self) -> None:
        if self._token is not None:
            commit = self._batch_finished and not self._fenced and self._tx.size == 0
            if commit:
                self._fenced = await self._is_fenced_by("leave", _LEAVE_TIMEOUT, done=self._token)
            if not commit or self._fenced:
                await self._is_fenced_by("leave", _LEAVE_TIMEOUT, done=self._token, commit=False)
        if self._fenced:
            self._unreported = self._uncommitted
        self._token, self._lines, self._uncommitted, self._fenced = None, deque(), [], False
        self._tx = Transaction(self.connection.tracing)

    async def _is_fenced_by(self, action: str, timeout: float, **fields: object) -> bool:
        try:
            await self.connection.send(replace(self._post(action, **fields), timeout=timeout))
        except QuireError as error:
            log.debug("%s failed: %s", action, error)
            return error.code == "member_fenced"
        return False

    def _post(self, action: str, **fields: object) -> Request:
        return Request("POST", f"{self._path}/{action}", json_body(fields))
