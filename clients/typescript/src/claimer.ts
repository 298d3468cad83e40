import { onAbort } from './abort.js';
import { BrokerFeature } from './brokerfeature.js';
import type { Connection } from './connection.js';
import { QuireError } from './errors.js';
import { type Line, parseLines } from './ndjson.js';
import { type Query, withQuery } from './paths.js';
import { pollWait, type Request } from './request.js';
import { maxTimerDelay, sleep } from './time.js';
import type { Worker } from './worker.js';
import { defaultWorkerName } from './workername.js';

/** The pause between two requests to end a claim. */
const endInterval = 100;

/** The part of a claim's request that decides when it ends. */
type ClaimLimits = Pick<Request, 'signal' | 'stopRetries' | 'longRunning' | 'waitsForQuota'> & { wait: number };

/** Claimer sends the claims of one queue. Durations are in milliseconds. */
export class Claimer {
	readonly #connection: Connection;
	readonly #path: string;
	readonly #consumer: string | undefined;
	readonly #names = new BrokerFeature();
	readonly #workerIds = new BrokerFeature();
	/**
	 * The workers that have seen the queue. Only a worker's first claim may create it, and that one does not wait. A claim that
	 * outlived a deletion would create the queue again, and finished jobs would run again.
	 */
	readonly #opened = new WeakSet<Worker>();

	constructor(connection: Connection, path: string, consumer: string | undefined) {
		this.#connection = connection;
		this.#path = path;
		this.#consumer = consumer;
	}

	/** Claims with the worker's name. Older brokers reject that parameter, so they do not get the default name. */
	async claim(max: number, lease: number, limits: ClaimLimits): Promise<Line[]> {
		const send = (consumer: string | undefined) => this.#send({ max, consumer }, lease, limits);
		return this.#consumer ? send(this.#consumer) : this.#names.use(() => send(defaultWorkerName()), () => send(undefined));
	}

	/**
	 * Claims for a loop, through outages, until the worker stops. The caller must release the jobs that arrive after that.
	 *
	 * Canceling the request would strand the jobs that the broker has already leased, and cost each of them an attempt. So
	 * a stopping worker asks the broker to end the wait, and reads the response. It cancels only if the broker cannot do that.
	 */
	async claimFor(worker: Worker, max: number, lease: number): Promise<Line[]> {
		const limits = { wait: pollWait, longRunning: true, waitsForQuota: true };
		const claimUntilEnded = async () => {
			worker.stopping.throwIfAborted();
			const cancel = new AbortController();
			const unsubscribe = onAbort(worker.stopping, () => void this.#end(worker, cancel));
			try {
				const opened = this.#opened.has(worker);
				const query = { max, consumer: this.#consumer ? this.#consumer : defaultWorkerName(), worker: worker.id, existing: opened ? 'true' : undefined };
				const lines = await this.#send(query, lease, { ...limits, wait: opened ? pollWait : 0, signal: cancel.signal, stopRetries: worker.stopping });
				this.#opened.add(worker);
				return lines;
			} finally {
				unsubscribe();
				cancel.abort();
			}
		};
		return this.#workerIds.use(claimUntilEnded, () => this.claim(max, lease, { ...limits, signal: worker.stopping }));
	}

	/** Asks the broker to end a claim until `cancel` aborts. One request is not enough, because it may overtake the claim. */
	async #end(worker: Worker, cancel: AbortController): Promise<void> {
		const giveUp = () => {
			cancel.abort();
		};
		const timer = setTimeout(giveUp, Math.min(this.#connection.requestTimeout, maxTimerDelay));
		const unsubscribe = onAbort(worker.lastRequests, giveUp);
		const request: Request = { method: 'POST', path: `${this.#path}/claims/end`, body: JSON.stringify({ worker: worker.id }), signal: cancel.signal };
		while (!cancel.signal.aborted) {
			await this.#connection.send(request).catch((error: unknown) => {
				if (!(error instanceof QuireError && error.again)) {
					giveUp();
				}
			});
			await sleep(endInterval, cancel.signal);
		}
		clearTimeout(timer);
		unsubscribe();
	}

	async #send({ max, ...names }: Query, lease: number, limits: ClaimLimits): Promise<Line[]> {
		const path = withQuery(`${this.#path}/claim`, { max, wait: `${limits.wait}ms`, lease: `${lease}ms`, ...names });
		return this.#connection.call({ method: 'POST', path, ...limits }, parseLines);
	}
}
