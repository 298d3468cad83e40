// Implements the driver commands of ../../../scenarios/README.md. This module runs unchanged in Node and in a page.
import { Quire, QuireError } from '../../dist/index.js';
import { mails, openLoop } from './loops.js';
import { addEffects, decodeBytes, encodeItem, encodeSum, toNewRecord, toOptions } from './values.js';

const sessions = new Map();

async function collect(iterable, encode) {
	const items = [];
	for await (const item of iterable) items.push(encode(item));
	return items;
}

const commands = {
	async disconnect({ loops }) {
		await Promise.allSettled([...loops.values()].map((loop) => loop.close()));
	},
	append: ({ quire }, { topic, record }) => quire.topic(topic).append(toNewRecord(record)),
	append_with_id: ({ quire }, { topic, record }) => quire.topic(topic).appendWithId(toNewRecord(record)),
	job_status: async ({ quire }, { topic, job }) => encodeJobStatus(await quire.topic(topic).queue('q').jobStatus(job)),
	cancel_job: async ({ quire }, { topic, job }) => encodeJobStatus(await quire.topic(topic).queue('q').cancelJob(job)),
	run_job: async ({ quire }, { topic, job }) => encodeJobStatus(await quire.topic(topic).queue('q').runJob(job)),
	dead_letters: ({ quire }, { topic }) =>
		collect(quire.topic(topic).queue('q').deadLetters(), ({ id, record, reason, errors }) => ({ id, value: record.text, reason, errors })),
	redrive: ({ quire }, { topic, ids }) => quire.topic(topic).queue('q').redrive(ids),
	enqueue: ({ quire }, { topic, args, key, delay, message_id: messageId }) => mails(topic).enqueue(quire, args, { key, delay, messageId }),
	enqueue_in: ({ loops }, { loop, value, to_topic: topic, args }) => mails(topic).enqueueIn(loops.get(loop).tx(value), args),
	async work({ quire }, { topic, concurrency, lease, work_ms: workTime, stop_after: stopAfter }) {
		const stop = new AbortController();
		const values = [];
		const handler = async (job) => {
			const calls = values.push(job.text);
			await new Promise((resolve) => setTimeout(resolve, Math.random() * workTime));
			if (calls === stopAfter) stop.abort();
		};
		await quire.topic(topic).queue('q').process(handler, { concurrency, lease, signal: stop.signal });
		return values;
	},
	append_if: ({ quire }, args) => quire.topic(args.topic).appendIf(toNewRecord(args.record), toOptions(args)),
	produce({ quire, producers }, { topic, records, producer: handle = 'main', name }) {
		if (!producers.has(handle)) producers.set(handle, quire.topic(topic).producer({ name }));
		return Promise.all(records.map((record) => producers.get(handle).append(toNewRecord(record)).then(() => 'ok', encodeError)));
	},
	async fan_out({ quire }, { topic, to, values }) {
		for await (const { key, headers } of quire.topic(topic).read({ untilEnd: true })) {
			for (const value of values) await quire.topic(to).append({ key, value, headers });
		}
	},
	async get({ quire, loops }, { topic, key, loop, in_tx: inTx }) {
		const item = await quire.cache(topic).get(decodeBytes(key), inTx ? { tx: loops.get(loop).tx() } : {});
		return item && encodeItem(item);
	},
	put: ({ quire }, args) => quire.cache(args.topic).put(decodeBytes(args.key), decodeBytes(args.value), toOptions(args)),
	delete: ({ quire }, args) => quire.cache(args.topic).delete(decodeBytes(args.key), toOptions(args)),
	touch: ({ quire }, { topic, key, ttl }) => quire.cache(topic).touch(decodeBytes(key), ttl),
	scan: ({ quire }, { topic, prefix = '' }) => collect(quire.cache(topic).scan(decodeBytes(prefix)), encodeItem),
	add: async ({ quire }, args) => String(await quire.counter(args.topic).add(decodeBytes(args.key), BigInt(args.delta), toOptions(args))),
	get_sum: async ({ quire }, { topic, key }) => String(await quire.counter(topic).get(decodeBytes(key))),
	delete_sum: ({ quire }, { topic, key }) => quire.counter(topic).delete(decodeBytes(key)),
	scan_sums: ({ quire }, { topic, prefix = '' }) => collect(quire.counter(topic).scan(decodeBytes(prefix)), encodeSum),
	commit: ({ quire }, args) => quire.commit(addEffects(quire.transaction(), args.effects), toOptions(args)),
	async claim_and_commit({ quire }, { topic, max, effects }) {
		const queue = quire.topic(topic).queue('q');
		const receipts = (await queue.claim(max)).map((job) => job.receipt);
		await queue.commit(addEffects(quire.transaction(), effects), receipts);
		return receipts.length;
	},
	effects: ({ loops }, { loop, value, effects, failure }) => addEffects(loops.get(loop).tx(value, failure), effects).size,
	open({ quire, loops }, args) {
		loops.set(args.loop, openLoop(quire, args));
	},
	async next({ loops }, { loop, count = Infinity }) {
		const items = [];
		while (items.length < count) {
			const item = await loops.get(loop).next();
			if (item === undefined) break;
			items.push(item);
		}
		return items;
	},
	close: ({ loops }, { loop }) => loops.get(loop).close(),
	cursor: ({ loops }, { loop }) => loops.get(loop).cursor(),
	fenced: ({ loops }, { loop }) => loops.get(loop).fenced,
	waits: ({ loops }, { loop }) => loops.get(loop).waits,
	failures: ({ loops }, { loop }) => loops.get(loop).failures,
	trace: ({ loops }, { loop }) => loops.get(loop).trace,
	finish: ({ loops }, { loop, value, outcome, ...details }) => loops.get(loop).finish(value, outcome, details),
	lease_lost: ({ loops }, { loop, value }) => loops.get(loop).leaseLost(value),
};

function encodeJobStatus({ state, attempts, canceled, errors }) {
	return { state, attempts, canceled, errors };
}

function encodeError(error) {
	return error instanceof QuireError ? { code: error.code, unknown: error.unknown, message: error.message } : { message: error?.stack ?? JSON.stringify(error) };
}

/** Executes one command and returns its response. */
export async function execute({ id, op, client, ...args }) {
	try {
		if (op === 'connect') {
			const options = { requestTimeout: args.request_timeout_ms, retryTimeout: args.retry_timeout_ms };
			sessions.set(client, { quire: new Quire(args.addresses, options), loops: new Map(), producers: new Map() });
			return { id, result: null };
		}
		return { id, result: (await commands[op](sessions.get(client), { loop: 'main', ...args })) ?? null };
	} catch (error) {
		return { id, error: encodeError(error) };
	}
}
