// Lets the runner step through the client's long-running loops.
import { defineJob, JobWorker, QuireError, RejectError, RetryLaterError } from '../../dist/index.js';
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
	fail: (message = 'failed') => new Error(message),
	reject: () => new RejectError('rejected'),
	panic: () => ({ unusual: 'boom' }),
	retry_later: () => new RetryLaterError('later'),
	overloaded: () => new Error('failed', { cause: new QuireError('overloaded', 'busy', '', true) }),
};

/** A Standard Schema written out, because a page cannot load a validator's package. */
const mailSchema = {
	'~standard': {
		validate(mail) {
			if (typeof mail !== 'object' || mail === null || Array.isArray(mail)) return { issues: [{ message: 'expected an object' }] };
			if (typeof mail.to !== 'string') return { issues: [{ path: ['to'], message: 'expected a string' }] };
			if (!Number.isInteger(mail.copies)) return { issues: [{ path: ['copies'], message: 'expected an integer' }] };
			return { value: { to: mail.to, copies: mail.copies } };
		},
	},
};

export const mails = (topic) => defineJob(topic, 'q', mailSchema);

/** Returns the text by which the runner names a job or record. */
const valueOf = (job) => job.args?.to ?? job.text;

/** Runs a worker with a handler that blocks until the runner finishes its record. */
class ProcessLoop {
	waits = [];
	failures = [];
	trace = [];
	#stop = new AbortController();
	#running = new Map();
	#started = new TransformStream({}, undefined, { highWaterMark: Infinity });
	#writer = this.#started.writable.getWriter();
	#reader = this.#started.readable.getReader();
	#done;

	/** `run` starts the worker with a handler and the options that all workers have. */
	constructor(run) {
		const handler = (job) =>
			new Promise((resolve, reject) => {
				this.#running.set(valueOf(job), { job, resolve, reject });
				this.#writer.write({ ...encodeRecord(job), ...(job.args && { value: job.args.to }) });
			});
		const onWait = (error) => this.waits.push((error.cause instanceof QuireError ? error.cause : error).code ?? 'retry_later');
		const onError = (error, job) => {
			this.failures.push({ value: valueOf(job), attempt: job.attempt, message: error.message });
			if (error.message?.startsWith('report to ')) {
				job.failureTx.append(error.message.slice('report to '.length), { value: 'reported' });
			}
		};
		this.#done = run(handler, { signal: this.#stop.signal, onWait, onError, logger: { warn() {} } }, this);
		this.#done.catch(() => {}); // next and close report the error.
	}

	async next() {
		return (await Promise.race([this.#reader.read(), this.#done]))?.value;
	}

	tx(value, failure) {
		const { job } = this.#running.get(value);
		return failure ? job.failureTx : job.tx;
	}

	finish(value, outcome, { message, delay = '1h' }) {
		const { job, resolve, reject } = this.#running.get(value);
		if (outcome === 'ok') resolve();
		else if (outcome === 'snooze') resolve(job.snooze(delay));
		else reject(failures[outcome](message));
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

function runTypedWorker(quire, topics, workerOptions, handlerOptions) {
	return (handler, { signal, ...options }, { trace }) => {
		const middleware = ['outer', 'inner'].map((name) => (job, next) => {
			trace.push(`${name} before`);
			return next().finally(() => trace.push(`${name} after`));
		});
		const worker = new JobWorker(quire, { ...options, ...workerOptions, middleware });
		for (const topic of topics) worker.handle(mails(topic), handler, handlerOptions);
		return worker.run({ signal });
	};
}

export function openLoop(quire, { kind, topic, from, until_end: untilEnd, max, session, lease, concurrency, retained, ...args }) {
	const key = decodeBytes(args.key);
	const prefix = decodeBytes(args.prefix);
	const { consumer, member, dead_letters: deadLetters } = args;
	const { timeout, shutdown_timeout: shutdownTimeout, topics = [topic] } = args;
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
			return new ProcessLoop((handler, options) => log.queue('q', { lease, consumer }).process(handler, { ...options, timeout, shutdownTimeout, concurrency }));
		case 'jobs':
			return new ProcessLoop(runTypedWorker(quire, topics, { consumer, shutdownTimeout }, { lease, timeout, concurrency }));
		case 'group_process': {
			const skip = (error, { tx, value }) => tx.append(deadLetters, { value, headers: { reason: error.message ?? JSON.stringify(error) } });
			const group = log.group('g', { max, session, member, onFenced: () => {} });
			return new ProcessLoop((handler, options) => group.process(handler, { ...options, timeout, shutdownTimeout, onError: deadLetters && skip }));
		}
		case 'watch':
			return new IteratorLoop((signal) => quire.cache(topic).watch({ key, prefix, retained, signal }), encodeItem);
		case 'watch_sums':
			return new IteratorLoop((signal) => quire.counter(topic).watch({ key, prefix, retained, signal }), encodeSum);
		default:
			throw new Error(`unknown kind of loop: ${kind}`);
	}
}
