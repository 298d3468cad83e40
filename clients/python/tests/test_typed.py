"""The typed layer. The shared scenarios cover what all languages have in common."""

import asyncio
import enum
import json
import logging
import signal
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Literal, NotRequired, TypedDict
from uuid import UUID

import pydantic
import pytest

from quire import AsyncQuire, QuireError, Reject, RetryLater, jobs
from quire.jobs.testing import run_async_handler, run_handler


@dataclass
class Mail:
    to: str


class Speed(enum.Enum):
    FAST = "fast"


class Address(TypedDict):
    zip: str
    floor: NotRequired[int]


class Customer(pydantic.BaseModel):
    name: str = pydantic.Field(alias="fullName")
    since: datetime | None = None
    scores: list[int] = []


@dataclass
class Item:
    price: float
    parts: list["Item"] = field(default_factory=list)

    def __post_init__(self):
        if self.price < 0:
            raise ValueError("the price is negative")


@dataclass
class Order:
    number: int = field(metadata={"json": "orderNumber"})
    note: str | None
    items: list[Item] = field(default_factory=list)
    address: Address | None = None
    customer: Customer | None = None
    speed: Speed = Speed.FAST
    kind: Literal["gift", 1] = "gift"
    stock: dict[int, bool] = field(default_factory=dict)
    tags: frozenset[str] = frozenset()
    box: tuple[int, str] = (1, "a")
    due: datetime | None = None
    token: UUID | None = None
    total: Decimal = Decimal(0)
    data: bytes = b""
    code: int | str = 0
    extra: Any = None


mails = jobs.define(Mail, topic="mails", queue="sender")
orders = jobs.define(Order, topic="orders", queue="billing")


def test_nested_arguments_survive_plain_json():
    order = Order(7, "é", [Item(1.5, [Item(2)])], {"zip": "1"}, Customer(fullName="Ada"), stock={3: True})
    order.tags, order.due, order.token = frozenset("a"), datetime.now(UTC), UUID(int=1)
    order.total, order.data, order.code, order.extra = Decimal("1.10"), b"\xff", "x", {"a": [1]}
    assert orders.decode(orders.encode(order)) == order
    assert json.loads(orders.encode(order))["orderNumber"] == 7
    assert mails.encode(Mail("ada")) == b'{"to":"ada"}'


def test_json_of_other_languages_is_accepted():
    order = orders.decode(b'{"orderNumber":1,"items":null,"stock":null,"due":"2026-01-02T03:04:05.123456789Z","new":1}')
    assert order == Order(1, None, due=datetime(2026, 1, 2, 3, 4, 5, 123456, UTC))


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"orderNumber": "7"}, '"orderNumber": expected an integer, got a string'),
        ({"orderNumber": True}, '"orderNumber": expected an integer, got a boolean'),
        ({"orderNumber": None}, '"orderNumber": expected an integer, got null'),
        ({"note": 1}, '"note": expected a string, got a number'),
        ({"items": [{"price": 1, "parts": [{}]}]}, '"items.0.parts.0.price": it is missing'),
        ({"items": [{"price": -1}]}, '"items.0": the price is negative'),
        ({"items": [{"price": 10**400}]}, '"items.0.price": the number is too large'),
        ({"items": "ab"}, '"items": expected an array, got a string'),
        ({"address": {"zip": 1}}, '"address.zip": expected a string, got a number'),
        ({"customer": {"fullName": "a", "scores": ["x"]}}, '"customer.scores.0": Input should be a valid integer'),
        ({"speed": "slow"}, '"speed": expected one of "fast"'),
        ({"kind": True}, '"kind": expected one of "gift", 1'),
        ({"stock": {"\x1b": True}}, '"stock.\\u001b": expected an integer as the key'),
        ({"box": [1]}, '"box": expected 2 items, got 1'),
        ({"due": "tomorrow"}, '"due": expected a time such as'),
        ({"total": "much"}, '"total": expected a decimal number'),
        ({"data": "?"}, '"data": expected base64 text'),
        ({"code": []}, '"code": expected an integer, got an array; or expected a string'),
    ],
)
def test_invalid_field_is_named_with_its_cause(fields, reason):
    with pytest.raises(jobs.InvalidPayload) as caught:
        orders.decode(json.dumps({"orderNumber": 1, **fields}).encode())
    assert str(caught.value).startswith(f"invalid payload: field {reason}")


@pytest.mark.parametrize("kind", [Mail, Customer])
@pytest.mark.parametrize("value", [b"", b"no", b"\xff", b"null", b"[1]", b'{"to":NaN}', b"[" * 100_000], ids=len)
def test_value_that_is_no_object_names_no_field(kind, value):
    with pytest.raises(jobs.InvalidPayload, match=r"^invalid payload: (?!field)"):
        jobs.define(kind, topic="t", queue="q").decode(value)


def test_type_without_json_form_is_rejected_at_definition():
    @dataclass
    class Wait:
        time: list[timedelta]

    with pytest.raises(TypeError, match=r"Wait\.time: .*timedelta"):
        jobs.define(Wait, topic="t", queue="q")


@pytest.mark.parametrize("args", [Mail(7), Mail(object()), Item(1), None])
def test_wrong_arguments_are_not_enqueued(client, args):
    with pytest.raises(QuireError, match="invalid payload"):
        mails.enqueue(client, args)


def test_worker_reports_invalid_payload_and_survives_its_hook(client, topic, caplog):
    definition, stop, handled = jobs.define(Mail, topic=topic.name, queue="q"), threading.Event(), []
    topic.append({"to": 7})
    assert not definition.enqueue(client, Mail("ada"), message_id="m").duplicate
    assert definition.enqueue(client, Mail("bob"), message_id="m").duplicate
    worker = jobs.Worker(client, on_error=lambda error, job: job.args, logger=logging.getLogger("shop"))

    @worker.handle(definition)
    def send(job):
        handled.append(job.args)
        stop.set()

    worker.run(stop)
    reason = 'invalid payload: field "to": expected a string, got a number'
    assert handled == [Mail("ada")]
    assert [(r.name, r.topic, reason in r.message) for r in caplog.records] == [("shop", topic.name, True)] * 2
    while not (letters := list(topic.queue("q").dead_letters())):
        pass
    assert [(letter.reason, letter.json()) for letter in letters] == [(reason, {"to": 7})]


def test_missing_topic_of_one_queue_stops_all(client, topic):
    worker = jobs.Worker(client)
    worker.handle(jobs.define(Mail, topic=topic.name, queue="q"))(print)
    worker.handle(mails)(print)
    with pytest.raises(QuireError, match="topic_not_found"):
        worker.run()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize(
    "start",
    [
        "w = jobs.Worker(quire.Quire(url)); w.handle(kind)(handle); w.run()",
        "w = jobs.AsyncWorker(quire.AsyncQuire(url)); w.handle(kind)(handle); asyncio.run(w.run())",
    ],
    ids=["blocking", "asyncio"],
)
def test_signal_stops_worker_after_its_job(broker, topic, number, start):
    topic.append({})
    program = f"""
import asyncio, quire, signal
from quire import jobs
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it
url, kind = "{broker.url}", jobs.define(dict, topic="{topic.name}", queue="q")
def handle(job): signal.raise_signal({int(number)})  # in the handler's thread
{start}
assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)
    assert topic.queue("q").describe()["depth"] == 0


def test_lost_lease_cancels_async_handler(broker, topic):
    definition, stop, errors = jobs.define(Mail, topic=topic.name, queue="q"), asyncio.Event(), []

    async def work():
        async with AsyncQuire(broker.url) as client:
            worker = jobs.AsyncWorker(client, on_error=lambda error, job: errors.append(error.code))

            @worker.handle(definition)
            async def send(job):
                try:
                    await client.topic(topic.name).queue("q").cancel_job(job.id)
                    await asyncio.Event().wait()
                finally:
                    stop.set()

            await definition.enqueue(client, Mail("ada"))
            await worker.run(stop)

    asyncio.run(work())
    assert (errors, topic.queue("q").describe()["in_flight"]) == (["stale_receipt"], 0)


def test_misuse_is_rejected_before_any_claim(client):
    async def send(job): ...

    worker = jobs.Worker(client)
    with pytest.raises(QuireError, match="no handlers"):
        worker.run()
    with pytest.raises(TypeError, match="AsyncWorker"):
        worker.handle(mails)(send)
    with pytest.raises(TypeError, match="unknown options: workers"):
        worker.handle(mails, workers=2)(print)
    worker.handle(mails)(print)
    with pytest.raises(QuireError, match="already has a handler"):
        worker.handle(mails)(print)


def bill(job):
    mails.enqueue_in(job.tx, Mail("paid"))
    if job.last_attempt:
        mails.enqueue_in(job.failure_tx, Mail("failed"))
    match job.args.note:
        case "later":
            return job.snooze("3d")
        case "down":
            raise RetryLater
        case "fraud":
            raise Reject("fraud")
        case "declined":
            raise ValueError("declined")


@pytest.mark.parametrize("run", [run_handler, lambda *a, **k: asyncio.run(run_async_handler(*a, **k))])
@pytest.mark.parametrize(
    ("note", "attempt", "expected"),
    [
        (None, 3, ("ack", "", None, [Mail("paid")])),
        ("declined", 2, ("nack", "declined", None, [])),
        ("declined", 3, ("nack", "declined", None, [Mail("failed")])),
        ("fraud", 1, ("reject", "fraud", None, [])),
        ("later", 1, ("snooze", "", timedelta(days=3), [])),
        ("down", 3, ("release", "", None, [])),
    ],
)
def test_handler_runs_without_broker(run, note, attempt, expected):
    outcome = run(orders, bill, Order(1, note), attempt=attempt, max_attempts=3)
    assert (outcome.verdict, outcome.reason, outcome.delay, outcome.enqueued(mails)) == expected
    assert (outcome.error is None) == (note in (None, "later"))


@pytest.mark.parametrize(("verdict", "args"), [("snooze", [0]), ("nack", []), ("reject", ["no"]), ("release", [])])
def test_forgotten_await_does_not_acknowledge(verdict, args, caplog):
    async def send(job):
        getattr(job, verdict)(*args)

    assert asyncio.run(run_async_handler(mails, send, Mail("ada"))).verdict == verdict
    assert f"{verdict} was called without await" in caplog.text


def test_middleware_that_forgets_await_stops_worker():
    async def careless(job, call_next):
        call_next()

    with pytest.raises(TypeError, match="without await"):
        asyncio.run(run_async_handler(mails, print, Mail("ada"), middleware=[careless]))


@pytest.mark.parametrize("text", ["\x1b[2Jgone", "a\nWARNING forged"])
def test_error_text_cannot_control_the_log(caplog, text):
    def send(job):
        raise ValueError(job.args.to)

    assert run_handler(mails, send, Mail(text)).reason == text
    assert "Traceback" in caplog.text
    assert "\x1b" not in caplog.text
    assert "\nWARNING forged" not in caplog.text
