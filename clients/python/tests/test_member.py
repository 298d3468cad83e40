import asyncio
import contextlib

from quire import QuireError
from quire._aioruntime import AsyncioRuntime
from quire._member import Member, MemberConfig
from quire._request import Page


class LateHeartbeatConnection:
    """Rejects a commit while a heartbeat is in flight. The heartbeat succeeds although it is canceled, as in httpx."""

    tracing = None

    def __init__(self):
        self.runtime = AsyncioRuntime()
        self.actions, self.heartbeat_sent = [], asyncio.Event()

    async def call(self, request, _):
        self.actions.append((request() if callable(request) else request).path)
        if self.actions[-1] != "/commit":
            return Page([{"type": "record"}], "token", False)
        await self.heartbeat_sent.wait()
        raise QuireError("condition_failed", "the key has changed")

    async def send(self, request):
        if request.path != "/heartbeat":
            self.actions.append(request.path)
        elif not self.heartbeat_sent.is_set():
            self.heartbeat_sent.set()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()


def test_batch_is_not_committed_after_its_transaction_failed():
    async def run():
        connection = LateHeartbeatConnection()
        member = Member(connection, "", lambda: None, MemberConfig(None, 1, 0.003, None, None))
        await member.fill()
        member.poll().tx.add("sums", "key")
        assert member.poll() is None
        await member.fill()
        return connection.actions

    assert asyncio.run(run()) == ["/next", "/commit", "/leave"]
