// Lets the runner step through the client's long-running loops.
import { RejectError } from '../../dist/index.js';
import { decodeBytes, encodeItem, encodeRecord, encodeSum } from './values.js';

/** Steps through an async iterable as a `for await` loop would. */
class IteratorLoop {
	fenced = [];
	#stop = new AbortController();
	#iterable;
	#iterator;
	#encode;
	#current;

	constructor(create, encode) {
		this.#iterable = create(this.#stop.signal, this);
		this.#iterator = this.#iterable[Symbol.asyncIterator]();
		this.#encode = encode;
	}

	async next() {
		const { done, value } = await this.#iterator.next();
		this.#current = value;
		return done ? undefined : this.#encode(value);
	}

	cursor() {
		return this.#iterable.cursor;
	}

	tx() {
		return this.#current.tx;
	}

	finish(value, outcome) {
		return this.#current[{ ok: 'ack', fail: 'nack', reject: 'reject' }[outcome]]();
	}

	async close() {
		this.#stop.abort();
		await this.#iterator.return();
	}
}

/** Runs Queue.process with a handler that blocks until the runner finishes its job. */
class ProcessLoop {
	#stop = new AbortController();
	#running = new Map();
	#started = new TransformStream({}, undefined, { highWaterMark: Infinity });
	#writer = this.#started.writable.getWriter();
	#reader = this.#started.readable.getReader();
	#done;

	constructor(queue, concurrency) {
		const handler = (job) =>
			new Promise((resolve, reject) => {
				this.#running.set(job.text, { job, resolve, reject });
				this.#writer.write(encodeRecord(job));
			});
		this.#done = queue.process(handler, { concurrency, signal: this.#stop.signal, onError: () => {} });
		this.#done.catch(() => {}); // next and close report the error.
	}

	async next() {
		return (await Promise.race([this.#reader.read(), this.#done]))?.value;
	}

	tx(value) {
		return this.#running.get(value).job.tx;
	}

	finish(value, outcome) {
		const { resolve, reject } = this.#running.get(value);
		if (outcome === 'ok') resolve();
		else reject(outcome === 'reject' ? new RejectError('rejected') : new Error('failed'));
	}

	async leaseLost(value) {
		const { signal } = this.#running.get(value).job;
		if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
	}

	async close() {
		this.#stop.abort();
		await this.#done;
	}
}

export function openLoop(quire, { kind, topic, from, until_end: untilEnd, max, session, lease, concurrency, retained, ...args }) {
	const key = decodeBytes(args.key);
	const prefix = decodeBytes(args.prefix);
	const log = quire.topic(topic);
	switch (kind) {
		case 'read':
			return new IteratorLoop((signal) => log.read({ from, key, keyPrefix: prefix, untilEnd, signal }), encodeRecord);
		case 'group':
			return new IteratorLoop((signal, loop) => {
				const onFenced = (records) => void loop.fenced.push(records.map(encodeRecord));
				return log.group('g', { from, max, session, signal, onFenced });
			}, encodeRecord);
		case 'queue':
			return new IteratorLoop((signal) => log.queue('q', { lease, signal }), encodeRecord);
		case 'process':
			return new ProcessLoop(log.queue('q', { lease }), concurrency);
		case 'watch':
			return new IteratorLoop((signal) => quire.cache(topic).watch({ key, prefix, retained, signal }), encodeItem);
		case 'watch_sums':
			return new IteratorLoop((signal) => quire.counter(topic).watch({ key, prefix, retained, signal }), encodeSum);
		default:
			throw new Error(`unknown kind of loop: ${kind}`);
	}
}
