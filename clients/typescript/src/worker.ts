import { onAbort } from './abort.js';
import { checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { hasCode, invalidArgument, QuireError, RejectError, RetryLaterError } from './errors.js';
import { type Logger, WorkerLog } from './log.js';
import { formatDuration, keepAliveUntil, milliseconds, sleep } from './time.js';
import { randomId } from './write.js';

/** The options that `Queue.process` and `Group.process` have in common. */
export interface WorkerOptions {
	/** Stops taking records. `process` returns when the running handlers have finished. Default: the signal of the queue or group. */
	signal?: AbortSignal;
	/**
	 * How long the handler may work on one record, such as `30s`. The record's `signal` then aborts and the record fails,
	 * whatever the handler does afterwards. Default: no limit.
	 */
	timeout?: string;
	/**
	 * How long `process` waits for running handlers after `signal` has aborted, such as `10s`. It then aborts their records'
	 * signals, gives the records back without using an attempt, and returns within three more seconds. Default: no limit.
	 */
	shutdownTimeout?: string;
	/**
	 * Called before each pause that follows a failure which is not the record's fault, such as a quota or a RetryLaterError.
	 * Default: a warning, at most every 30 seconds.
	 */
	onWait?: (error: unknown) => void;
	/** Receives this worker's warnings. Default: the client's logger. */
	logger?: Logger;
}

/** How a call of a handler ended. After `timeout` and `stopped`, the handler may still be running. */
export type Outcome = { type: 'returned' } | { type: 'threw' | 'timeout'; error: unknown } | { type: 'stopped' };

/** How long a canceled handler may take to end before it is abandoned. */
const cancelGrace = 1000;
/** How long a worker may take after that to give its records back. */
const lastRequestTimeout = 2000;
/** The number of abandoned handlers that may be running, in addition to one for each concurrent call. */
const spareAbandoned = 100;

const firstPause = 250;
const maxPause = 5000;

/** Worker runs the handlers of one loop within their time limits, and pauses after failures that are not a record's fault. */
export class Worker {
	/** Identifies the worker's claims, so that it can end them. */
	readonly id = randomId();
	readonly logger: Logger;
	readonly log: WorkerLog;
	// A worker stops in three steps: it takes no more records, cancels the running handlers, and stops waiting for the broker.
	// Without a shutdown timeout, only the first step happens.
	readonly #stopping = new AbortController();
	readonly #handling = new AbortController();
	readonly #lastRequests = new AbortController();
	readonly #closed = new AbortController();
	readonly #connection: Connection;
	readonly #options: WorkerOptions;
	readonly #timeout: number | undefined;
	readonly #shutdownTimeout: number | undefined;
	readonly #maxAbandoned: number;
	#abandoned = 0;

	/** `name` is what the log calls the worker while it waits. The caller must call close. */
	constructor(connection: Connection, options: WorkerOptions, concurrency = 1, name = 'the worker') {
		checkOptions(options, { signal: 'signal', timeout: 'duration', shutdownTimeout: 'duration', onWait: 'function', logger: 'logger' });
		this.logger = options.logger ?? connection.logger;
		this.log = new WorkerLog(this.logger, name);
		this.#connection = connection;
		this.#options = options;
		this.#timeout = positiveDuration('timeout', options.timeout);
		this.#shutdownTimeout = positiveDuration('shutdownTimeout', options.shutdownTimeout);
		this.#maxAbandoned = spareAbandoned + concurrency;
		onAbort(this.#closed.signal, onAbort(options.signal, this.stop));
	}

	/** Aborts when the worker must take no more records. */
	get stopping(): AbortSignal {
		return this.#stopping.signal;
	}

	/** Aborts when the worker must stop waiting for the broker. */
	get lastRequests(): AbortSignal {
		return this.#lastRequests.signal;
	}

	/** Starts the shutdown. */
	readonly stop = (): void => {
		if (!this.stopping.aborted) {
			this.#stopping.abort(this.#options.signal?.reason);
			void this.#enforceShutdownTimeout();
		}
	};

	/** Clears the worker's timers. */
	close(): void {
		this.#closed.abort();
	}

	/** Calls a handler. If its time is up first, `cancel` is aborted and the handler's result is ignored. */
	async call(handler: () => unknown, cancel: AbortController): Promise<Outcome> {
		const started = performance.now();
		const result = outcomeOf(handler);
		if (this.#timeout === undefined && this.#shutdownTimeout === undefined) {
			return keepAliveUntil(result);
		}
		const decided = new AbortController();
		const outcome = await keepAliveUntil(Promise.race([result, this.#expiry(started, decided.signal)]));
		decided.abort();
		if (outcome.type === 'timeout' || outcome.type === 'stopped') {
			cancel.abort(outcome.type === 'timeout' ? outcome.error : new QuireError('canceled', 'the worker stopped'));
			await this.#awaitCanceled(result);
		}
		return outcome;
	}

	/** Throws if the worker must stop. Only a restart frees the resources of handlers that never end. */
	checkAbandoned(): void {
		if (this.#abandoned > this.#maxAbandoned) {
			const hint = "restart the program, and make the handler end when its record's signal aborts";
			throw new QuireError('limit_reached', `${this.#abandoned} handlers have timed out and are still running`, hint);
		}
	}

	/**
	 * Reports a wait error and sleeps before the next try. `earlier` is the number of earlier pauses for the same step. It
	 * returns false if the worker is stopping or the record is `lost`.
	 */
	async pause(error: unknown, earlier: number, lost: AbortSignal, jobId?: string): Promise<boolean> {
		const interrupted = new AbortController();
		const subscriptions = [this.stopping, lost].map((signal) => onAbort(signal, interrupted.abort.bind(interrupted)));
		try {
			if (!interrupted.signal.aborted) {
				const { onWait } = this.#options;
				if (onWait) {
					onWait(error);
				} else {
					this.log.waiting(error, jobId);
				}
				const backoff = Math.min(firstPause * 2 ** earlier, maxPause) * (0.5 + Math.random() / 2);
				await sleep(Math.max(backoff, error instanceof QuireError ? Math.min(error.retryAfter, maxPause) : 0), interrupted.signal);
			}
		} finally {
			subscriptions.forEach((unsubscribe) => {
				unsubscribe();
			});
		}
		return !interrupted.signal.aborted;
	}

	/**
	 * Repeats a request for as long as it fails with wait errors. It throws the last one if the worker stops, the record is
	 * `lost`, or an outage exceeds the client's `reconnectTimeout`.
	 */
	async persist<T>(send: () => Promise<T>, lost: AbortSignal): Promise<T> {
		let reachedAt = performance.now();
		for (let pauses = 0; ; pauses++) {
			try {
				return await send();
			} catch (error) {
				if (!hasCode(error, 'unavailable', 'timeout', 'unknown_outcome', 'no_quorum')) {
					reachedAt = performance.now();
				}
				const patient = performance.now() - reachedAt <= this.#connection.reconnectTimeout;
				if (!isWaitError(error) || !patient || !(await this.pause(error, pauses, lost))) {
					throw error;
				}
			}
		}
	}

	async #enforceShutdownTimeout(): Promise<void> {
		if (this.#shutdownTimeout !== undefined) {
			await sleep(this.#shutdownTimeout, this.#closed.signal);
			this.#handling.abort();
			await sleep(cancelGrace + lastRequestTimeout, this.#closed.signal);
			this.#lastRequests.abort();
		}
	}

	/** Resolves when the time of a handler is up. After `decided`, its result has no meaning. */
	async #expiry(started: number, decided: AbortSignal): Promise<Outcome> {
		return new Promise((resolve) => {
			const unsubscribe = onAbort(this.#handling.signal, () => {
				resolve({ type: 'stopped' });
			});
			onAbort(decided, unsubscribe);
			if (this.#timeout !== undefined) {
				void this.#awaitTimeout(this.#timeout, started, decided).then(() => {
					resolve({ type: 'timeout', error: decided.aborted ? undefined : timeoutError(this.#timeout ?? 0) });
				});
			}
		});
	}

	/**
	 * The client retries a call through a quota or an outage, and that wait is not the record's fault. So if calls that the
	 * handler may have made are being retried, it gets the full time again once they have ended.
	 */
	async #awaitTimeout(timeout: number, started: number, decided: AbortSignal): Promise<void> {
		await sleep(timeout, decided);
		const retried = decided.aborted ? [] : this.#connection.retriedCalls(started);
		if (retried.length > 0) {
			await Promise.all(retried);
			await sleep(timeout, decided);
		}
	}

	async #awaitCanceled(result: Promise<Outcome>): Promise<void> {
		const ended = new AbortController();
		void result.then(() => {
			ended.abort();
		});
		await sleep(cancelGrace, ended.signal);
		this.#abandoned++;
		onAbort(ended.signal, () => this.#abandoned--);
	}
}

async function outcomeOf(handler: () => unknown): Promise<Outcome> {
	try {
		await handler();
		return { type: 'returned' };
	} catch (error) {
		return { type: 'threw', error };
	}
}

function timeoutError(timeout: number): QuireError {
	return new QuireError('timeout', `the handler timed out after ${formatDuration(timeout)}`);
}

function positiveDuration(option: string, text: string | null | undefined): number | undefined {
	const duration = text === undefined || text === null ? undefined : milliseconds(option, text);
	if (duration === 0) {
		throw invalidArgument(`${option} must be positive, got ${JSON.stringify(text)}`, 'omit it for no limit');
	}
	return duration;
}

const waitCodes = ['overloaded', 'unavailable', 'no_quorum', 'timeout', 'unknown_outcome', 'disk_full', 'limit_reached', 'range_moved'];

/** A chain of causes can be a cycle. */
const maxCauses = 16;

/** Reports whether an error, or one of its causes, is a failure that is not the record's fault. */
export function isWaitError(error: unknown): boolean {
	for (let i = 0; i < maxCauses && error instanceof Error && !(error instanceof RejectError); i++, error = error.cause) {
		if (error instanceof QuireError) {
			// These two are not marked `again` if only an operator can end them, by freeing storage or restarting a broker.
			return ['quota', 'store_failed'].includes(error.code) || (error.again && waitCodes.includes(error.code));
		}
		if (error instanceof RetryLaterError) {
			return true;
		}
	}
	return false;
}
