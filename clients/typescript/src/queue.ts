import { checkArgument, checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { type DeadLetter, decodeDeadLetter } from './deadletters.js';
import { hasCode, QuireError } from './errors.js';
import { Extender } from './extender.js';
import { Gate } from './gate.js';
import { Job } from './job.js';
import { type JobStatus, parseJobStatus } from './jobstatus.js';
import { defaultLease, Lease } from './lease.js';
import { listAll } from './listing.js';
import { type Line, parseLines } from './ndjson.js';
import { jobPath, withQuery } from './paths.js';
import { ackOrNack, checkProcessArguments, type JobHandler, processJobs, type ProcessOptions, warnJobFailed } from './process.js';
import { type CallOptions, pollWait, type RequestLimits } from './request.js';
import { encodeSettings, type TopicSettings } from './settings.js';
import { milliseconds } from './time.js';
import type { Tracing } from './tracing.js';
import { sendCommit, type Transaction } from './transaction.js';
import type { Settle, Verdicts } from './verdicts.js';
import { Worker } from './worker.js';
import { defaultWorkerName } from './workername.js';

const firstAbandonDelay = 100;
const maxAbandonDelay = 60_000;
/** Each request in flight needs a connection. */
const maxVerdictsInFlight = 32;

/** How jobs are claimed from a queue. */
export interface QueueOptions {
	/** @deprecated Has no effect: a loop claims one job at a time. Use `process` with `concurrency` for more throughput. */
	max?: number;
	/** How long a job stays claimed without an extension, which is how long a crash delays it. Default: `30s`. */
	lease?: string;
	/** The name under which the console and `quire queue describe` list this worker. Default: the host name and the process ID. */
	consumer?: string;
	/** Cancels claims. A `for await` loop then throws the signal's reason, and `process` returns. */
	signal?: AbortSignal;
}

/** The outstanding jobs of a queue. No job is in two counts. */
export interface QueueCounts {
	/** Jobs that are due. They also count while the queue is paused or at a limit. */
	ready: number;
	leased: number;
	/** Jobs whose producer's delay has not ended, or that were snoozed before any attempt had failed. */
	delayed: number;
	/** Jobs that have failed, and wait for their next attempt. */
	retrying: number;
	/** Jobs that wait for an earlier job of their key. */
	blocked: number;
	/** Set if the counts are not exact. */
	estimated?: boolean;
}

/** The state of a queue. */
export interface QueueInfo {
	depth: number;
	in_flight: number;
	/** The sum of the delayed and the retrying jobs. */
	delayed: number;
	/** Older brokers do not report these. */
	counts?: QueueCounts;
	dead: number;
	missed: number;
	oldest_seconds: number;
	settings: Record<string, string>;
}

/**
 * A work queue. In `for await (const job of queue)`, an unsettled job is acknowledged when the loop asks for the next
 * one, and returned to the queue if the loop ends first. Its lease is extended while the loop body runs.
 */
export class Queue implements AsyncIterable<Job> {
	readonly #connection: Connection;
	readonly #path: string;
	readonly #topic: string;
	readonly #options: QueueOptions;
	/** Limits the requests that settle and commit jobs. Automatic extensions do not wait behind them. */
	readonly #verdicts = new Gate(maxVerdictsInFlight);
	readonly #extender = new Extender((verdicts, limits) => this.#sendVerdicts(verdicts, limits));
	#brokerTakesNames = true;

	constructor(connection: Connection, path: string, options: QueueOptions, topic = '') {
		checkOptions(options, { lease: 'duration', consumer: 'string', signal: 'signal' });
		this.#topic = topic;
		this.#connection = connection;
		this.#path = path;
		this.#options = options;
	}

	/** Claims up to `max` jobs, waiting up to `waitSeconds` for the first. The caller must extend and settle them. */
	async claim(max = 1, waitSeconds = 0): Promise<Job[]> {
		checkArgument('max', max, 'number');
		checkArgument('waitSeconds', waitSeconds, 'number');
		return this.#claim(max, Math.round(waitSeconds * 1000), this.#options.signal, false);
	}

	/** Settles or extends jobs by receipt. If some leases have ended, it applies the rest and throws `stale_receipt`. */
	async settle(verdicts: Verdicts, { signal }: CallOptions = {}): Promise<void> {
		const receipts = { ack: 'strings', nack: 'strings', reject: 'strings', release: 'strings', snooze: 'strings', extend: 'strings' } as const;
		checkOptions(verdicts, { ...receipts, delay: 'duration', lease: 'duration', reason: 'string' }, 'the verdicts');
		await this.#settle(verdicts, { signal });
	}

	/**
	 * Acknowledges jobs of one claim and applies a transaction's effects, all or nothing. It throws `stale_receipt` if any
	 * lease has ended, and `condition_failed` if the condition does not hold, in which case the jobs are delivered again.
	 */
	async commit(tx: Transaction, receipts: string[], { signal }: CallOptions = {}): Promise<void> {
		checkArgument('receipts', receipts, 'strings');
		await this.sendCommit(tx, receipts, { signal });
	}

	/** @internal Like commit, with limits on the request. */
	async sendCommit(tx: Transaction, receipts: string[], limits: RequestLimits): Promise<void> {
		await sendCommit(this.#connection, { path: `${this.#path}/commit`, gate: this.#verdicts, ...limits }, { ack: receipts, effects: tx });
	}

	/** @internal The tracing for the transactions of the queue's jobs. */
	get tracing(): Tracing | undefined {
		return this.#connection.tracing;
	}

	/**
	 * Runs a handler on each job until the signal aborts, and extends the leases while handlers run. A job whose handler
	 * throws or times out is retried after a delay that doubles from one second to one minute. After a failure that is not
	 * the job's fault, such as a quota, the worker keeps the job and tries again, which uses no attempt.
	 *
	 * The promise rejects only if jobs can no longer be claimed, for example because the topic was deleted, if `job.tx` names
	 * a topic that is missing, forbidden or of the wrong type, or if too many handlers have timed out and are still running.
	 */
	async process(handler: JobHandler, options: ProcessOptions = {}): Promise<void> {
		checkProcessArguments(handler, options);
		const signal = options.signal ?? this.#options.signal;
		const { tracing } = this.#connection;
		const traced: JobHandler = tracing === undefined ? handler : (job) => tracing.process(this.#topic, job, () => handler(job));
		const claim = (max: number, stopped: AbortSignal) => this.#claim(max, pollWait, stopped, true, options.lease);
		await processJobs(this.#connection, claim, traced, signal ? { ...options, signal } : options);
	}

	// Every claim uses up one of a job's attempts, even if the job is never started. Prefetching would let one job that
	// always throws or crashes the process turn the jobs behind it into dead letters.
	async *[Symbol.asyncIterator](): AsyncGenerator<Job> {
		const { signal } = this.#options;
		const worker = new Worker(this.#connection, signal ? { signal } : {});
		try {
			for (;;) {
				for (const job of await this.#claim(1, pollWait, signal, true)) {
					let finished = false;
					try {
						yield job;
						finished = true;
					} finally {
						await settleAfterLoopBody(worker, job, finished);
					}
				}
			}
		} finally {
			worker.close();
		}
	}

	/** Returns the queue's counts and settings. */
	async describe({ signal }: CallOptions = {}): Promise<QueueInfo> {
		return this.#connection.call({ path: this.#path, signal }, (reply) => JSON.parse(reply.text) as QueueInfo);
	}

	/** Returns the state of the job with a record ID, such as `job.id` or the result of `appendWithId`. It needs feature level 9. */
	async jobStatus(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ path: jobPath(this.#path, id), signal }, parseJobStatus);
	}

	/**
	 * Removes a job from this queue, and returns its new state. A running job loses its lease, so its transaction cannot
	 * commit. It throws `condition_failed` with the reason `job_done` or `job_dead` if it is too late.
	 */
	async cancelJob(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ method: 'POST', path: `${jobPath(this.#path, id)}/cancel`, write: 'idempotent', signal }, parseJobStatus);
	}

	/** Ends a job's delay, backoff or snooze, and returns its new state. It throws like `cancelJob`, also for a canceled job. */
	async runJob(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ method: 'POST', path: `${jobPath(this.#path, id)}/run`, write: 'idempotent', signal }, parseJobStatus);
	}

	/** Changes the settings `max_attempts`, `backoff`, `order`, `max_rate` (such as `100/s`) or `max_concurrency`. */
	async configure(settings: TopicSettings, { signal }: CallOptions = {}): Promise<void> {
		const body = JSON.stringify({ settings: encodeSettings(settings) });
		await this.#connection.send({ method: 'PATCH', path: this.#path, body, write: 'idempotent', signal });
	}

	/** Deletes the queue and its dead letters. The topic keeps its records. */
	async delete({ signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'DELETE', path: this.#path, write: 'once', signal });
	}

	/** Lists all dead letters. */
	async *deadLetters({ signal }: CallOptions = {}): AsyncGenerator<DeadLetter> {
		for await (const line of listAll(this.#connection, `${this.#path}/dead`, {}, signal)) {
			yield decodeDeadLetter(line);
		}
	}

	/**
	 * Returns dead letters to this queue. With `allReaders`, they are appended as new records instead, so the topic's other
	 * queues and groups process them again too.
	 */
	async redrive(ids: string[], { signal, allReaders = false }: CallOptions & { allReaders?: boolean } = {}): Promise<void> {
		checkArgument('allReaders', allReaders, 'boolean');
		await this.#settleDeadLetters('redrive', allReaders ? { ids, all_readers: true } : { ids }, signal);
	}

	/** Deletes dead letters. */
	async discard(ids: string[], { signal }: CallOptions = {}): Promise<void> {
		await this.#settleDeadLetters('discard', { ids }, signal);
	}

	readonly #settle: Settle = (verdicts, limits) => this.#sendVerdicts(verdicts, { ...limits, gate: this.#verdicts });

	/** The broker recognizes a repeated verdict, so the request can be retried. */
	async #sendVerdicts(verdicts: Verdicts, limits: RequestLimits): Promise<void> {
		await this.#connection.send({ method: 'POST', path: `${this.#path}/settle`, body: JSON.stringify(verdicts), write: 'idempotent', ...limits });
	}

	async #settleDeadLetters(action: string, body: { ids: string[]; all_readers?: true }, signal: AbortSignal | undefined): Promise<void> {
		checkArgument('ids', body.ids, 'strings');
		if (body.ids.length > 0) {
			await this.#connection.send({ method: 'POST', path: `${this.#path}/dead/${action}`, body: JSON.stringify(body), write: 'once', signal });
		}
	}

	/** Claims jobs. For a loop, it also survives outages and starts extending the leases. */
	async #claim(max: number, wait: number, signal: AbortSignal | undefined, forLoop: boolean, leaseOption?: string): Promise<Job[]> {
		const duration = milliseconds('lease', leaseOption ?? this.#options.lease ?? '0') || defaultLease;
		const lines = await this.#withConsumerName((consumer) => {
			const path = withQuery(`${this.#path}/claim`, { max, wait: `${wait}ms`, lease: `${duration}ms`, consumer });
			return this.#connection.call({ method: 'POST', path, signal, wait, longRunning: forLoop, waitsForQuota: forLoop }, parseLines);
		});
		return lines.map((line) => {
			const lease = new Lease(this.#settle, line.receipt ?? '', duration);
			const job = new Job(this, line, lease);
			if (forLoop) {
				lease.startExtending(this.#extender, () => {
					this.#extender.warnLost(job.id, job.attempt);
				});
			}
			return job;
		});
	}

	/** Sends a claim with the worker's name. Older brokers reject the parameter, so they do not get the default name. */
	async #withConsumerName(claim: (consumer: string | undefined) => Promise<Line[]>): Promise<Line[]> {
		const { consumer } = this.#options;
		if (consumer || !this.#brokerTakesNames) {
			return claim(consumer);
		}
		try {
			return await claim(defaultWorkerName());
		} catch (error) {
			if (!hasCode(error, 'invalid_argument')) {
				throw error;
			}
		}
		const lines = await claim(undefined);
		this.#brokerTakesNames = false;
		return lines;
	}
}

/**
 * Returns the delay for a job during which the loop ended. The first time, another worker gets it at once. If it keeps
 * ending the loop, the delay grows until a restarted worker reaches the jobs behind it first.
 */
function abandonDelay(attempt: number): number {
	return attempt === 1 ? 0 : Math.min(firstAbandonDelay * 2 ** (attempt - 2), maxAbandonDelay);
}

/** A lost lease or an outage does not end the loop, because the queue delivers the job again in both cases. */
async function settleAfterLoopBody(worker: Worker, job: Job, finished: boolean): Promise<void> {
	if (job.settled) {
		return;
	}
	try {
		await (finished ? ackOrNack(worker, job) : job.nack({ delay: `${abandonDelay(job.attempt)}ms` }));
	} catch (error) {
		const transient = (error instanceof QuireError && error.again) || hasCode(error, 'stale_receipt');
		if (finished && !transient) {
			throw error;
		}
		warnJobFailed(error, job);
	} finally {
		job.lease.stopExtending();
	}
}
