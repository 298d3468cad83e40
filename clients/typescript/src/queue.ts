import { onAbort } from './abort.js';
import { BrokerFeature } from './brokerfeature.js';
import { checkArgument, checkOptions } from './check.js';
import { Claimer } from './claimer.js';
import type { Connection } from './connection.js';
import { type DeadLetter, decodeDeadLetter } from './deadletters.js';
import { hasCode, QuireError } from './errors.js';
import { Extender } from './extender.js';
import { Gate } from './gate.js';
import { Job } from './job.js';
import { type JobStatus, parseJobStatus } from './jobstatus.js';
import { defaultLease, Lease } from './lease.js';
import { listAll } from './listing.js';
import { type Line, required } from './ndjson.js';
import { jobPath, topicPath, withQuery } from './paths.js';
import { checkProcessArguments, type JobHandler, processJobs, type ProcessOptions } from './process.js';
import type { Diagnosis, PurgeResult, QueueInfo } from './queueinfo.js';
import type { CallOptions, RequestLimits } from './request.js';
import { encodeSettings, type TopicSettings } from './settings.js';
import { release, releaseUnsettled, settleOutcome } from './settle.js';
import { milliseconds } from './time.js';
import { traceWork, type Tracing } from './tracing.js';
import { sendCommit, type Transaction } from './transaction.js';
import type { Settle, Verdicts } from './verdicts.js';
import { Worker } from './worker.js';
import { randomId } from './write.js';

const firstAbandonDelay = 100;
const maxAbandonDelay = 60_000;
/** Each request in flight needs a connection. */
const maxVerdictsInFlight = 32;
const deadLetterScanTime = 10_000;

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

/** The options of a redrive. */
export interface RedriveOptions extends CallOptions {
	/** Appends the dead letters as new records, so that the topic's other queues and groups process them again too. */
	allReaders?: boolean;
}

/**
 * A work queue. In `for await (const job of queue)`, an unsettled job is acknowledged when the loop asks for the next
 * one, and returned to the queue if the loop ends first. Its lease is extended while the loop body runs.
 */
export class Queue implements AsyncIterable<Job> {
	readonly #connection: Connection;
	readonly #path: string;
	readonly #topic: string;
	readonly #name: string;
	readonly #options: QueueOptions;
	/** Limits the requests that settle and commit jobs. Automatic extensions do not wait behind them. */
	readonly #verdicts = new Gate(maxVerdictsInFlight);
	readonly #extender = new Extender((verdicts, limits) => this.#sendVerdicts(verdicts, limits));
	readonly #claimer: Claimer;
	readonly #defaultDelays = new BrokerFeature();

	constructor(connection: Connection, path: string, options: QueueOptions, topic = '', name = '') {
		checkOptions(options, { lease: 'duration', consumer: 'string', signal: 'signal' });
		this.#topic = topic;
		this.#name = name;
		this.#connection = connection;
		this.#path = path;
		this.#options = options;
		this.#claimer = new Claimer(connection, path, options.consumer);
	}

	/** Claims up to `max` jobs, waiting up to `waitSeconds` for the first. The caller must extend and settle them. */
	async claim(max = 1, waitSeconds = 0): Promise<Job[]> {
		checkArgument('max', max, 'number');
		checkArgument('waitSeconds', waitSeconds, 'number');
		const lease = this.#leaseDuration();
		const lines = await this.#claimer.claim(max, lease, { wait: Math.round(waitSeconds * 1000), signal: this.#options.signal });
		return lines.map((line) => this.#newJob(line, lease));
	}

	/** Settles or extends jobs by receipt. If some leases have ended, it applies the rest and throws `stale_receipt`. */
	async settle(verdicts: Verdicts, { signal }: CallOptions = {}): Promise<void> {
		const receipts = { ack: 'strings', nack: 'strings', reject: 'strings', release: 'strings', snooze: 'strings', extend: 'strings' } as const;
		checkOptions(verdicts, { ...receipts, delay: 'duration', default_delay: 'duration', lease: 'duration', reason: 'string' }, 'the verdicts');
		await this.#settle(verdicts, { signal });
	}

	/**
	 * Acknowledges jobs of one claim and applies a transaction's effects, all or nothing. It throws `stale_receipt` if any
	 * lease has ended, and `condition_failed` if the condition does not hold, in which case the jobs are delivered again.
	 */
	async commit(tx: Transaction, receipts: string[], { signal }: CallOptions = {}): Promise<void> {
		checkArgument('receipts', receipts, 'strings');
		await this.sendCommit(tx, { ack: receipts }, { signal });
	}

	/** @internal Commits effects with one kind of verdict. */
	async sendCommit(tx: Transaction, verdicts: Verdicts, limits: RequestLimits): Promise<void> {
		await sendCommit(this.#connection, { path: `${this.#path}/commit`, gate: this.#verdicts, ...limits }, { ...verdicts, effects: tx });
	}

	/** @internal The tracing for the transactions of the queue's jobs. */
	get tracing(): Tracing | undefined {
		return this.#connection.tracing;
	}

	/**
	 * Runs a handler on each job until the signal aborts, and extends the leases while handlers run. A job whose handler
	 * throws or times out is retried after the queue's retry delay. After a failure that is not the job's fault, such as
	 * a quota, the worker keeps the job and tries again, which uses no attempt. Neither does stopping the worker.
	 *
	 * The promise rejects only if jobs can no longer be claimed, for example because the queue was deleted, if a transaction names
	 * a topic that is missing, forbidden or of the wrong type, or if too many handlers have timed out and are still running.
	 */
	async process(handler: JobHandler, options: ProcessOptions = {}): Promise<void> {
		await this.processUntilStopped(handler, options, () => undefined);
	}

	/** @internal Like process. It calls `onStop` when the worker starts to stop, for whatever cause. See processJobs for `reportsFirst`. */
	async processUntilStopped(handler: JobHandler, options: ProcessOptions, onStop: () => void, reportsFirst = false): Promise<void> {
		checkProcessArguments(handler, options);
		const signal = options.signal ?? this.#options.signal;
		const traced: JobHandler = (job) => traceWork(this.tracing, this.#topic, job, () => handler(job));
		const worker = new Worker(this.#connection, signal ? { ...options, signal } : options, options.concurrency, `the worker of queue ${this.#name} of topic ${this.#topic}`);
		onAbort(worker.stopping, onStop);
		try {
			await processJobs(worker, (max) => this.#claimFor(worker, max, options.lease), traced, options, reportsFirst);
		} finally {
			worker.close();
		}
	}

	// Every claim uses up one of a job's attempts, even if the job is never started. Prefetching would let one job that
	// always throws or crashes the process turn the jobs behind it into dead letters.
	async *[Symbol.asyncIterator](): AsyncGenerator<Job> {
		const { signal } = this.#options;
		const worker = new Worker(this.#connection, signal ? { signal } : {});
		try {
			for (;;) {
				worker.stopping.throwIfAborted();
				for (const job of await this.#claimFor(worker, 1)) {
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

	/** Explains why the queue's workers get no jobs, and what to do about it. */
	async why({ signal }: CallOptions = {}): Promise<Diagnosis> {
		const path = withQuery(`${topicPath(this.#topic)}/why`, { queue: this.#name });
		return this.#connection.call({ path, signal }, (reply) => JSON.parse(reply.text) as Diagnosis);
	}

	/** Stops deliveries to all workers. Running jobs continue. */
	async pause({ signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'POST', path: `${this.#path}/pause`, write: 'idempotent', signal });
	}

	/** Restarts deliveries after `pause`. */
	async resume({ signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'POST', path: `${this.#path}/resume`, write: 'idempotent', signal });
	}

	/** Removes all outstanding jobs from this queue, but not its dead letters. With `dryRun`, it only counts them. */
	async purge(options: CallOptions & { dryRun?: boolean } = {}): Promise<PurgeResult> {
		checkOptions(options, { dryRun: 'boolean' });
		const path = `${this.#path}/purge${options.dryRun ? '?dry-run' : ''}`;
		// The key keeps a retry from removing the jobs that have arrived since the first try.
		const headers = { 'Idempotency-Key': randomId() };
		return this.#connection.call({ method: 'POST', path, headers, write: 'idempotent', signal: options.signal }, (reply) => JSON.parse(reply.text) as PurgeResult);
	}

	/** Returns the state of the job with a record ID, such as `job.id` or the result of `appendWithId`. It needs feature level 9. */
	async jobStatus(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ path: jobPath(this.#path, id), signal }, parseJobStatus);
	}

	/**
	 * Removes a job from this queue, and returns its new state. The `signal` of a running job aborts, and its transaction
	 * cannot commit. It throws `condition_failed` with the reason `job_done` or `job_dead` if it is too late.
	 */
	async cancelJob(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ method: 'POST', path: `${jobPath(this.#path, id)}/cancel`, write: 'idempotent', signal }, parseJobStatus);
	}

	/** Ends a job's delay, backoff or snooze, and returns its new state. It throws like `cancelJob`, also for a canceled job. */
	async runJob(id: string, { signal }: CallOptions = {}): Promise<JobStatus> {
		return this.#connection.call({ method: 'POST', path: `${jobPath(this.#path, id)}/run`, write: 'idempotent', signal }, parseJobStatus);
	}

	/** Changes the settings `max_attempts`, `backoff`, `max_backoff`, `order`, `max_rate` (such as `100/s`) or `max_concurrency`. */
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

	/** Returns dead letters to this queue. Each ID is that of a dead letter or of its job. */
	async redrive(ids: string[], { signal, allReaders = false }: RedriveOptions = {}): Promise<void> {
		checkArgument('allReaders', allReaders, 'boolean');
		await this.#settleDeadLetters('redrive', allReaders ? { ids, all_readers: true } : { ids }, signal);
	}

	/** Deletes dead letters. */
	async discard(ids: string[], { signal }: CallOptions = {}): Promise<void> {
		await this.#settleDeadLetters('discard', { ids }, signal);
	}

	/** Returns the dead letters with exactly this reason to the queue, and returns their number. */
	async redriveByReason(reason: string, { signal, allReaders = false }: RedriveOptions = {}): Promise<number> {
		checkArgument('allReaders', allReaders, 'boolean');
		return this.#settleByReason('redrive', allReaders ? { reason, all_readers: true } : { reason }, signal);
	}

	/** Deletes the dead letters with exactly this reason, and returns their number. */
	async discardByReason(reason: string, { signal }: CallOptions = {}): Promise<number> {
		return this.#settleByReason('discard', { reason }, signal);
	}

	/** An older broker gets the default delay as the delay. */
	readonly #settle: Settle = ({ default_delay: defaultDelay, ...verdicts }, limits) => {
		const send = (delays: Verdicts) => this.#sendVerdicts({ ...verdicts, ...delays }, { ...limits, gate: this.#verdicts });
		if (defaultDelay === undefined || verdicts.delay !== undefined) {
			return send({});
		}
		return this.#defaultDelays.use(() => send({ default_delay: defaultDelay }), () => send({ delay: defaultDelay }));
	};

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

	/** The broker works for about 10 s on each request, and returns a cursor if dead letters remain. */
	async #settleByReason(action: string, body: { reason: string; all_readers?: true }, signal: AbortSignal | undefined): Promise<number> {
		checkArgument('the reason', body.reason, 'string');
		const request = { method: 'POST', path: `${this.#path}/dead/${action}`, write: 'once', wait: deadLetterScanTime, signal } as const;
		let total = 0;
		let from: string | undefined;
		do {
			from = await this.#connection.call({ ...request, body: JSON.stringify({ ...body, from }) }, (reply) => {
				const { settled, cursor } = JSON.parse(reply.text) as { settled?: number; cursor?: string };
				total += required(settled);
				return cursor;
			});
		} while (from !== undefined);
		return total;
	}

	/** Claims jobs for a loop, and starts extending their leases. It releases the jobs that arrive after the worker has stopped. */
	async #claimFor(worker: Worker, max: number, leaseOption?: string): Promise<Job[]> {
		const lease = this.#leaseDuration(leaseOption);
		const lines = await this.#claimer.claimFor(worker, max, lease).catch((error: unknown) => {
			if (!worker.stopping.aborted) {
				throw error;
			}
			return [];
		});
		const jobs = lines.map((line) => this.#newJob(line, lease));
		if (worker.stopping.aborted) {
			await Promise.all(jobs.map((job) => release(worker, job).catch((error: unknown) => {
				worker.log.failed(error, job);
			})));
			return [];
		}
		for (const job of jobs) {
			job.lease.startExtending(this.#extender, () => {
				worker.log.lostLease(job);
			});
		}
		return jobs;
	}

	#leaseDuration(option?: string): number {
		return milliseconds('lease', option ?? this.#options.lease ?? '0') || defaultLease;
	}

	#newJob(line: Line, lease: number): Job {
		return new Job(this, line, new Lease(this.#settle, line.receipt ?? '', lease));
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
		if (finished) {
			await settleOutcome(worker, job, { type: 'returned' });
		} else if (job.lease.setupError === undefined && !job.lease.lost.aborted) {
			await job.fail({ nack: [job.receipt], default_delay: `${abandonDelay(job.attempt)}ms` });
		}
	} catch (error) {
		const transient = (error instanceof QuireError && error.again) || hasCode(error, 'stale_receipt');
		if (finished && !transient) {
			throw error;
		}
		worker.log.failed(error, job);
	} finally {
		job.lease.stopExtending();
		await releaseUnsettled(worker, job);
	}
}
