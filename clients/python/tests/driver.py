"""The driver for ../../scenarios: python driver.py blocking|asyncio

One event loop runs the commands. With the blocking API, each call into the client runs in a thread.
"""

import asyncio
import base64
import concurrent.futures
import contextlib
import dataclasses
import json
import logging
import os
import random
import sys
import threading
import time
import traceback
from unittest import mock

import quire
from quire import jobs

BLOCKING = sys.argv[1] == "blocking"

quiet = logging.Logger("quiet", logging.CRITICAL)


@dataclasses.dataclass
class Mail:
    to: str
    copies: int


def mails(topic):
    return jobs.define(Mail, topic=topic, queue="q")


async def call(function, *args, **kwargs):
    return await (asyncio.to_thread(function, *args, **kwargs) if BLOCKING else function(*args, **kwargs))


def decode(value):
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value


def encode(value):
    try:
        return None if value is None else value.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(value).decode()}


def pick(args, *names):
    return {name: args[name] for name in names if name in args}


def fields(record):
    headers = {name: decode(value) for name, value in record.get("headers", {}).items()}
    return {"key": decode(record.get("key")), "headers": headers, **pick(record, "message_id", "delay")}


def add_effects(tx, effects):
    for effect in effects:
        key, options = decode(effect.get("key")), pick(effect, "ttl", "keep_ttl", "if_version", "if_absent")
        match effect:
            case {"append": topic}:
                tx.append(topic, decode(effect["value"]), **fields(effect), **options)
            case {"put": topic}:
                tx.put(topic, key, decode(effect["value"]), **options)
            case {"delete": topic}:
                tx.delete(topic, key, **options)
            case {"add": topic}:
                tx.add(topic, key, int(effect["delta"]), **options)
    return tx


def show(item):
    match item:
        case quire.Change():
            return {"type": item.type, "key": encode(item.key), **(show(item.item) or {})}
        case quire.CacheItem():
            key, value = encode(item.key), encode(item.value)
            return {"key": key, "value": value, "version": item.version, "expires": item.expires is not None}
        case quire.Sum():
            return {"key": encode(item.key), "sum": str(item.sum)}
        case quire.Record():
            headers = {name: encode(value) for name, value in item.headers.items()}
            job = {
                name: getattr(item, name, None) for name in ("id", "attempt", "receipt", "max_attempts", "last_attempt")
            }
            if hasattr(item, "args"):
                job |= {"value": item.args.to, "args": dataclasses.asdict(item.args)}
            change = {"deleted": item.deleted, "expires": item.expires is not None, "redriven": item.redriven}
            change |= {name: str(n) for name, n in (("delta", item.delta), ("sum", item.sum)) if n is not None}
            return {"key": encode(item.key), "value": encode(item.value), "headers": headers, **job, **change}


def show_errors(job):
    return [pick(vars(error), "attempt", "consumer", "reason") for error in job.errors]


def value_of(record):
    try:
        return record.args.to
    except (AttributeError, jobs.InvalidPayload):
        return record.text


def show_error(error):
    if isinstance(error, quire.QuireError):
        return {"code": error.code, "unknown": error.unknown, "message": str(error)}
    return {"message": "".join(traceback.format_exception(error))}


class Stepper:
    """Steps through a loop as `for` would."""

    def __init__(self, loop, fenced=None):
        self.loop, self.fenced = loop, fenced
        self.iterator = iter(loop) if BLOCKING else aiter(loop)

    async def next(self):
        self.current = await call(next if BLOCKING else anext, self.iterator, None)
        return self.current

    def record(self, value=None):
        return self.current

    async def finish(self, args):
        await call(getattr(self.current, {"ok": "ack", "fail": "nack", "reject": "reject"}[args["outcome"]]))

    async def close(self):
        await call(self.loop.close)


def failure(args):
    if (outcome := args["outcome"]) == "overloaded":
        error = ValueError("failed")
        error.__cause__ = quire.QuireError("overloaded", "busy", again=True)
        return error
    return {
        "fail": ValueError(args.get("message", "failed")),
        "reject": quire.Reject("rejected"),
        "panic": SystemExit("boom"),
        "retry_later": quire.RetryLater("later"),
    }[outcome]


class Processor:
    """Runs a worker with a handler that ignores cancellation, and waits until the runner finishes its record."""

    def __init__(self):
        self.stop = threading.Event() if BLOCKING else asyncio.Event()
        self.running, self.started, self.loop = {}, asyncio.Queue(), asyncio.get_running_loop()
        self.waits, self.failures, self.trace = [], [], []
        self.handler = self.handle if BLOCKING else self.handle_async

    def run(self, function, *args, **options):
        self.done = asyncio.create_task(call(function, *args, stop=self.stop, **options))
        self.done.add_done_callback(lambda _: self.started.put_nowait(None))
        return self

    def process(self, source, **options):
        return self.run(source.process, self.handler, on_wait=self.on_wait, **{"on_error": self.on_error, **options})

    def work(self, client, args):
        options = {"logger": quiet, "on_error": self.on_error, "on_wait": self.on_wait}
        options |= {"middleware": [self.middleware("outer"), self.middleware("inner")]}
        options |= pick(args, "consumer", "shutdown_timeout")
        worker = (jobs.Worker if BLOCKING else jobs.AsyncWorker)(client, **options)
        for topic in args.get("topics", [args["topic"]]):
            worker.handle(mails(topic), **pick(args, "lease", "concurrency", "timeout"))(self.handler)
        return self.run(worker.run)

    def on_wait(self, error):
        self.waits.append(getattr(error, "code", "retry_later"))

    def on_error(self, error, job):
        self.failures.append({"value": value_of(job), "attempt": job.attempt, "message": str(error)})
        if str(error).startswith("report to "):
            job.failure_tx.append(str(error).removeprefix("report to "), "reported")

    def middleware(self, name):
        @contextlib.contextmanager
        def noted():
            self.trace.append(f"{name} before")
            try:
                yield
            finally:
                self.trace.append(f"{name} after")

        def wrap(job, call_next):
            with noted():
                call_next()

        async def wrap_async(job, call_next):
            with noted():
                await call_next()

        return wrap if BLOCKING else wrap_async

    def start(self, record):
        finish = concurrent.futures.Future()
        self.running[value_of(record)] = record, finish
        self.loop.call_soon_threadsafe(self.started.put_nowait, record)
        return finish

    def handle(self, record):
        if (args := self.start(record).result())["outcome"] == "snooze":
            record.snooze(args.get("delay", "1h"))
        elif args["outcome"] != "ok":
            raise failure(args)

    async def handle_async(self, record):
        finish = asyncio.wrap_future(self.start(record))
        while not finish.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([finish])
        if (args := finish.result())["outcome"] == "snooze":
            await record.snooze(args.get("delay", "1h"))
        elif args["outcome"] != "ok":
            raise failure(args)

    async def next(self):
        return await self.started.get() or await self.done

    def record(self, value):
        return self.running[value][0]

    async def finish(self, args):
        self.running[args["value"]][1].set_result(args)

    async def lease_lost(self, value):
        record = self.running[value][0]
        if isinstance(record, quire.ProcessedRecord):
            await asyncio.to_thread(record.canceled.wait)
        else:
            await call(record.lease_lost.wait)

    async def close(self):
        self.stop.set()
        await self.done


async def work(queue, args):
    """Run a busy worker that one of its handlers stops, and return the values of the jobs that it handled."""
    stop, values, lock = threading.Event() if BLOCKING else asyncio.Event(), [], threading.Lock()

    @contextlib.contextmanager
    def noted(job):
        with lock:
            values.append(job.text)
            stops = len(values) == args["stop_after"]
        yield random.uniform(0, args["work_ms"] / 1000)
        if stops:
            stop.set()

    def handle(job):
        with noted(job) as pause:
            time.sleep(pause)

    async def handle_async(job):
        with noted(job) as pause:
            await asyncio.sleep(pause)

    await call(queue.process, handle if BLOCKING else handle_async, stop=stop, **pick(args, "concurrency"))
    return values


async def take(loop, count=None):
    items = []
    while len(items) != count and (item := await loop.next()) is not None:
        items.append(item)
    return items


class Session:
    def __init__(self, args):
        timeouts = {
            name: args[f"{name}_ms"] / 1000 for name in ("request_timeout", "retry_timeout") if f"{name}_ms" in args
        }
        self.client = (quire.Quire if BLOCKING else quire.AsyncQuire)(args["addresses"], **timeouts)
        self.loops, self.producers = {}, {}

    def open(self, args):
        topic, key, prefix = self.client.topic(args["topic"]), decode(args.get("key")), decode(args.get("prefix"))
        start, fenced = args.get("from", "start"), []
        queue = topic.queue("q", **pick(args, "lease", "consumer"))
        options = {"max_records": args.get("max", 100), "on_fenced": fenced.append, **pick(args, "session", "member")}
        group, limits = topic.group("g", start=start, **options), pick(args, "timeout", "shutdown_timeout")

        def skip(error, record):
            record.tx.append(args["dead_letters"], record.value, headers={"reason": str(error)})

        match args["kind"]:
            case "read":
                return Stepper(topic.read(start, key=key, key_prefix=prefix, **pick(args, "until_end")))
            case "group":
                return Stepper(group.records(), fenced)
            case "queue":
                return Stepper(queue.jobs())
            case "process":
                return Processor().process(queue, **limits, **pick(args, "concurrency"))
            case "jobs":
                return Processor().work(self.client, args)
            case "group_process":
                return Processor().process(group, on_error=skip if "dead_letters" in args else None, **limits)
        keys = (self.client.cache if args["kind"] == "watch" else self.client.counter)(topic.name)
        return Stepper(keys.watch(key=key, prefix=prefix, **pick(args, "retained")))

    async def produce(self, topic, args):
        handle = args.get("producer", "main")
        producer = self.producers.setdefault(handle, topic.producer(args.get("name")))
        if not BLOCKING:
            results = [await producer.send(decode(r["value"]), **fields(r)) for r in args["records"]]
        else:
            # The scenarios queue all records at once, so the upload must not start until they are queued.
            sender = producer._inner._senders.get()
            with mock.patch.object(sender, "start"):
                futures = [producer.send(decode(r["value"]), **fields(r)) for r in args["records"]]
            sender.start()
            results = map(asyncio.wrap_future, futures)
        return [show_error(e) if e else "ok" for e in await asyncio.gather(*results, return_exceptions=True)]

    async def execute(self, args):
        name, loop = args.get("topic", "unused"), self.loops.get(args.get("loop", "main"))
        topic, cache, counter = self.client.topic(name), self.client.cache(name), self.client.counter(name)
        key, record = decode(args.get("key")), args.get("record")
        options = pick(args, "ttl", "keep_ttl", "if_version", "if_absent", "message_id")
        match args["op"]:
            case "disconnect":
                await asyncio.gather(*(loop.close() for loop in self.loops.values()), return_exceptions=True)
                await call(self.client.close)
            case "append" | "append_if":
                return await call(getattr(topic, args["op"]), decode(record["value"]), **fields(record), **options)
            case "append_with_id":
                return await call(topic.append_with_id, decode(record["value"]), **fields(record))
            case "job_status" | "cancel_job" | "run_job":
                status = await call(getattr(topic.queue("q"), args["op"]), args["job"])
                return {**pick(vars(status), "state", "attempts", "canceled"), "errors": show_errors(status)}
            case "dead_letters":
                letters = await take(Stepper(topic.queue("q").dead_letters()))
                return [{"id": d.id, "value": d.text, "reason": d.reason, "errors": show_errors(d)} for d in letters]
            case "redrive":
                await call(topic.queue("q").redrive, args["ids"])
            case "enqueue":
                options = pick(args, "key", "delay", "message_id")
                return vars(await call(mails(name).enqueue, self.client, Mail(**args["args"]), **options))
            case "enqueue_in":
                mails(args["to_topic"]).enqueue_in(loop.record(args["value"]).tx, Mail(**args["args"]))
            case "work":
                return await work(topic.queue("q", **pick(args, "lease")), args)
            case "produce":
                return await self.produce(topic, args)
            case "fan_out":
                for read in await take(Stepper(topic.read(until_end=True))):
                    for value in args["values"]:
                        await call(self.client.topic(args["to"]).append, value, key=read.key, headers=read.headers)
            case "get":
                return show(await call(cache.get, key, tx=loop.record().tx if args.get("in_tx") else None))
            case "put":
                return await call(cache.put, key, decode(args["value"]), **options)
            case "delete" | "touch":
                return await call(getattr(cache, args["op"]), key, **options)
            case "scan" | "scan_sums":
                keys = cache if args["op"] == "scan" else counter
                prefix = decode(args.get("prefix", ""))
                if BLOCKING:
                    return [show(item) for item in await call(list, keys.scan(prefix))]
                return [show(item) async for item in keys.scan(prefix)]
            case "add":
                return str(await call(counter.add, key, int(args["delta"]), **options))
            case "get_sum":
                return str(await call(counter.get, key))
            case "delete_sum":
                await call(counter.delete, key)
            case "commit":
                tx = add_effects(self.client.transaction(), args["effects"])
                return {"repeated": await call(self.client.commit, tx, **options)}
            case "claim_and_commit":
                queue = topic.queue("q")
                receipts = [job.receipt for job in await call(queue.claim, args["max"])]
                await call(queue.commit, add_effects(self.client.transaction(), args["effects"]), receipts)
                return len(receipts)
            case "effects":
                record = loop.record(args.get("value"))
                return add_effects(record.failure_tx if args.get("failure") else record.tx, args["effects"]).size
            case "open":
                self.loops[args.get("loop", "main")] = self.open(args)
            case "next":
                return [show(item) for item in await take(loop, args.get("count"))]
            case "close":
                await loop.close()
            case "cursor":
                return loop.loop.cursor
            case "fenced":
                return [[show(record) for record in records] for records in loop.fenced]
            case "finish":
                await loop.finish(args)
            case "lease_lost":
                await loop.lease_lost(args["value"])
            case "waits" | "failures" | "trace":
                return getattr(loop, args["op"])
            case op:
                raise ValueError(f"unknown command {op}")


async def main():
    asyncio.get_running_loop().set_default_executor(concurrent.futures.ThreadPoolExecutor(64))
    sessions, tasks = {}, []

    async def respond(args):
        try:
            if args["op"] == "connect":
                sessions[args["client"]], response = Session(args), {"result": None}
            else:
                response = {"result": await sessions[args["client"]].execute(args)}
        except Exception as error:
            response = {"error": show_error(error)}
        print(json.dumps({"id": args["id"], **response}), flush=True)

    print(json.dumps({"id": 0, "name": f"Python, {sys.argv[1]}"}), flush=True)
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        tasks.append(asyncio.create_task(respond(json.loads(line))))
    os._exit(0)  # a failed scenario may have left threads that wait for ever


asyncio.run(main())
