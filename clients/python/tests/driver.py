"""The driver for ../../scenarios: python driver.py blocking|asyncio

One event loop runs the commands. With the blocking API, each call into the client runs in a thread.
"""

import asyncio
import base64
import concurrent.futures
import contextlib
import json
import os
import sys
import threading
import traceback
from unittest import mock

import quire

BLOCKING = sys.argv[1] == "blocking"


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
            job = {name: getattr(item, name, None) for name in ("attempt", "receipt")}
            change = {"deleted": item.deleted, "expires": item.expires is not None, "redriven": item.redriven}
            change |= {name: str(n) for name, n in (("delta", item.delta), ("sum", item.sum)) if n is not None}
            return {"key": encode(item.key), "value": encode(item.value), "headers": headers, **job, **change}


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

    def tx(self, value=None):
        return self.current.tx

    async def finish(self, value, outcome):
        await call(getattr(self.current, {"ok": "ack", "fail": "nack", "reject": "reject"}[outcome]))

    async def close(self):
        await call(self.loop.close)


def failure(outcome):
    if outcome == "overloaded":
        error = ValueError("failed")
        error.__cause__ = quire.QuireError("overloaded", "busy", again=True)
        return error
    return {
        "fail": ValueError("failed"),
        "reject": quire.Reject("rejected"),
        "panic": SystemExit("boom"),
        "retry_later": quire.RetryLater("later"),
    }[outcome]


class Processor:
    """Runs `process` with a handler that ignores cancellation, and waits until the runner finishes its record."""

    def __init__(self, source, **options):
        self.stop = threading.Event() if BLOCKING else asyncio.Event()
        self.running, self.started, self.waits, loop = {}, asyncio.Queue(), [], asyncio.get_running_loop()

        def start(record):
            outcome = concurrent.futures.Future()
            self.running[record.text] = record, outcome
            loop.call_soon_threadsafe(self.started.put_nowait, record)
            return outcome

        def handle(record):
            if (outcome := start(record).result()) == "snooze":
                record.snooze("1h")
            elif outcome != "ok":
                raise failure(outcome)

        async def handle_async(record):
            outcome = asyncio.wrap_future(start(record))
            while not outcome.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([outcome])
            if outcome.result() == "snooze":
                await record.snooze("1h")
            elif outcome.result() != "ok":
                raise failure(outcome.result())

        options |= {"stop": self.stop, "on_wait": lambda e: self.waits.append(getattr(e, "code", "retry_later"))}
        self.done = asyncio.create_task(call(source.process, handle if BLOCKING else handle_async, **options))
        self.done.add_done_callback(lambda _: self.started.put_nowait(None))

    async def next(self):
        return await self.started.get() or await self.done

    def tx(self, value):
        return self.running[value][0].tx

    async def finish(self, value, outcome):
        self.running[value][1].set_result(outcome)

    async def lease_lost(self, value):
        record = self.running[value][0]
        if isinstance(record, quire.ProcessedRecord):
            await asyncio.to_thread(record.canceled.wait)
        else:
            await call(record.lease_lost.wait)

    async def close(self):
        self.stop.set()
        await self.done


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
                return Processor(queue, on_error=lambda *_: None, **limits, **pick(args, "concurrency"))
            case "group_process":
                return Processor(group, on_error=skip if "dead_letters" in args else None, **limits)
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
                return pick(vars(status), "state", "attempts", "canceled")
            case "produce":
                return await self.produce(topic, args)
            case "fan_out":
                for read in await take(Stepper(topic.read(until_end=True))):
                    for value in args["values"]:
                        await call(self.client.topic(args["to"]).append, value, key=read.key, headers=read.headers)
            case "get":
                return show(await call(cache.get, key, tx=loop.tx() if args.get("in_tx") else None))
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
                return add_effects(loop.tx(args.get("value")), args["effects"]).size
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
                await loop.finish(args["value"], args["outcome"])
            case "lease_lost":
                await loop.lease_lost(args["value"])
            case "waits":
                return loop.waits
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
