// Lets the runner step through the client's long-running loops.
import { QuireError, RejectError, RetryLaterError } from '../../dist/index.js';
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

const failures = {
	fail: () => new Error('failed'),
	reject: () => new RejectError('rejected'),
	panic: () => ({ unusual: 'boom' }),
	retry_later: () => new RetryLaterError('later'),
	overloaded: () => new Error('failed', { cause: new QuireError('overloaded', 'busy', '', true) }),
};

/** Runs the process method of a queue or group with a handler that blocks until the runner finishes its record. */
class ProcessLoop {
	waits = [];
	#stop = new AbortController();
	#running = new Map();
	#started = new TransformStream({}, undefined, { highWaterMark: Infinity });
	#writer = this.#started.writable.getWriter();
	#reader = this.#started.readable.getReader();
	#done;

	constructor(source, options) {
		const handler = (job) =>
			new Promise((resolve, reject) => {
				this.#running.set(job.text, { job, resolve, reject });
				this.#writer.write(encodeRecord(job));
			});
		const onWait = (error) => this.waits.push((error.cause instanceof QuireError ? error.cause : error).code ?? 'retry_later');
		this.#done = source.process(handler, { ...options, signal: this.#stop.signal, onWait });
		this.#done.catch(() => {}); // next and close report the error.
	}

	async next() {
		return (await Promise.race([this.#reader.read(), this.#done]))?.value;
	}

	tx(value) {
		return this.#running.get(value).job.tx;
	}

	finish(value, outcome) {
		const { job, resolve, reject } = this.#running.get(value);
		if (outcome === 'ok') resolve();
		else if (outcome === 'snooze') resolve(job.snooze('1h'));
		else reject(failures[outcome]());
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
	const { consumer, member, dead_letters: deadLetters } = args;
	const limits = { timeout: args.timeout, shutdownTimeout: args.shutdown_timeout };
	const log = quire.topic(topic);
	switch (kind) {
		case 'read':
			return new IteratorLoop((signal) => log.read({ from, key, keyPrefix: prefix, untilEnd, signal }), encodeRecord);
		case 'group':
			return new IteratorLoop((signal, loop) => {
				const onFenced = (records) => void loop.fenced.push(records.map(encodeRecord));
				return log.group('g', { from, max, session, member, signal, onFenced });
			}, encodeRecord);
		case 'queue':
			return new IteratorLoop((signal) => log.queue('q', { lease, consumer, signal }), encodeRecord);
		case 'process':
			return new ProcessLoop(log.queue('q', { lease, consumer }), { ...limits, concurrency, onError: () => {} });
		case 'group_process': {
			const skip = (error, { tx, value }) => tx.append(deadLetters, { value, headers: { reason: error.message ?? JSON.stringify(error) } });
			return new ProcessLoop(log.group('g', { max, session, member, onFenced: () => {} }), { ...limits, onError: deadLetters && skip });
		}
		case 'watch':
			return new IteratorLoop((signal) => quire.cache(topic).watch({ key, prefix, retained, signal }), encodeItem);
		case 'watch_sums':
			return new IteratorLoop((signal) => quire.counter(topic).watch({ key, prefix, retained, signal }), encodeSum);
		default:
			throw new Error(`unknown kind of loop: ${kind}`);
	}
}
