import { checkArgument, checkOptions, show } from './check.js';
import type { Connection } from './connection.js';
import { describeError, hasCode, invalidArgument, QuireError, RejectError } from './errors.js';
import type { Job } from './job.js';
import { isSetupError } from './transaction.js';
import { isWaitError, type Outcome, Worker, type WorkerOptions } from './worker.js';

/** Works on one job. Returning acknowledges the job, throwing retries it, and throwing a RejectError dead-letters it. */
export type JobHandler = (job: Job) => unknown;

/** How `Queue.process` runs its handler. */
export interface ProcessOptions extends WorkerOptions {
	/** How many jobs are worked on at the same time, from 1 to 1000. Default: 1. */
	concurrency?: number;
	/** Overrides the queue's `lease` option for this worker. */
	lease?: string;
	/**
	 * Called when a handler throws or times out, or a job cannot be settled. If it throws, `process` fails. Default: a
	 * warning on the console.
	 */
	onError?: (error: unknown, job: Job) => void;
}

/** Waits for up to `max` jobs, whose leases are extended until they are settled. */
export type Claim = (max: number, signal: AbortSignal) => Promise<Job[]>;

const maxConcurrency = 1000;
const firstRetryDelay = 1000;
const maxRetryDelay = 60_000;
const maxReasonLength = 250;

/** Checks the types of the arguments of `Queue.process`. */
export function checkProcessArguments(handler: JobHandler, options: ProcessOptions): void {
	checkArgument('the handler', handler, 'function');
	checkOptions(options, { lease: 'duration', onError: 'function' });
	const { concurrency = 1 } = options;
	if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > maxConcurrency) {
		throw invalidArgument(`concurrency must be a whole number between 1 and ${maxConcurrency}, got ${show(concurrency)}`);
	}
}

/** Runs a handler on jobs until the signal aborts. It claims a job only when a handler can start on it at once. */
export async function processJobs(connection: Connection, claim: Claim, handler: JobHandler, options: ProcessOptions): Promise<void> {
	const { concurrency = 1 } = options;
	const worker = new Worker(connection, options, concurrency);
	const failures: unknown[] = [];
	const fail = (error: unknown) => {
		failures.push(error);
		worker.stop();
	};
	const running = new Set<Promise<void>>();
	let wake: (() => void) | undefined;
	while (!worker.stopping.aborted) {
		if (running.size >= concurrency) {
			await new Promise<void>((resolve) => (wake = resolve));
			continue;
		}
		const jobs = await claim(concurrency - running.size, worker.stopping).catch((error: unknown) => {
			if (!worker.stopping.aborted) {
				fail(error);
			}
			return [];
		});
		for (const job of jobs) {
			const run = runJob(worker, job, handler, options.onError ?? warnJobFailed).catch(fail).finally(() => {
				job.lease.stopExtending();
				running.delete(run);
				wake?.();
			});
			running.add(run);
		}
	}
	await Promise.all(running);
	worker.close();
	if (failures.length > 0) {
		throw failures[0];
	}
}

async function runJob(worker: Worker, claimed: Job, handler: JobHandler, onError: (error: unknown, job: Job) => void): Promise<void> {
	const { job, outcome } = await handle(worker, claimed, handler);
	const errors = 'error' in outcome ? [outcome.error] : [];
	try {
		if (!job.settled) {
			await settle(worker, job, outcome);
		}
	} catch (error) {
		if (outcome.type === 'returned' && job.tx.size > 0 && isSetupError(error)) {
			throw error;
		}
		errors.push(error);
	}
	for (const error of errors) {
		onError(error, job);
	}
	worker.checkAbandoned();
}

/** Calls the handler until it succeeds or fails through the job's fault. It returns the job that the last call got. */
async function handle(worker: Worker, claimed: Job, handler: JobHandler): Promise<{ job: Job; outcome: Outcome }> {
	for (let pauses = 0; ; pauses++) {
		const cancel = new AbortController();
		const job = claimed.forHandler(cancel);
		const outcome = await worker.call(() => handler(job), cancel);
		if (outcome.type !== 'threw' || job.settled || !isWaitError(outcome.error)) {
			return { job, outcome };
		}
		cancel.abort(outcome.error); // Work that the handler left running must not settle the job.
		if (!(await worker.pause(outcome.error, pauses, job.lease.lost))) {
			return { job, outcome: { type: 'stopped' } };
		}
	}
}

async function settle(worker: Worker, job: Job, outcome: Outcome): Promise<void> {
	switch (outcome.type) {
		case 'returned':
			return ackOrNack(worker, job);
		case 'stopped':
			return release(worker, job);
		case 'timeout':
			return settleFailed(worker, job, (outcome.error as QuireError).detail);
		default:
			return settleFailed(worker, job, outcome.error);
	}
}

/**
 * Acknowledges a job, and waits for as long as that fails through no fault of the job. A failed condition is not an error,
 * because the queue delivers the job again. If the broker rejects the job's transaction, the job is nacked with the error
 * as its reason, and the error is thrown.
 */
export async function ackOrNack(worker: Worker, job: Job): Promise<void> {
	try {
		await worker.persist(() => job.acknowledge({ signal: worker.lastRequests, callerWaits: true }), job.lease.lost);
	} catch (error) {
		if (hasCode(error, 'condition_failed')) {
			return;
		}
		// If the transaction did commit, the queue refuses the release or the nack. If they fail, the lease expires.
		if (isWaitError(error) && worker.stopping.aborted) {
			return release(worker, job);
		}
		if (job.tx.size > 0 && error instanceof QuireError && !error.again && !isWaitError(error) && error.code !== 'stale_receipt') {
			await settleFailed(worker, job, error).catch(() => undefined);
		}
		throw error;
	}
}

/** Returns an unfinished job to the queue. With a broker that is too old to release it, that uses an attempt. */
async function release({ lastRequests: signal }: Worker, { lease, receipt }: Job): Promise<void> {
	try {
		await lease.settle({ release: [receipt] }, { signal });
	} catch (error) {
		if (hasCode(error, 'invalid_argument', 'not_supported')) {
			await lease.settle({ nack: [receipt], reason: 'the worker stopped' }, { signal });
		} else if (!hasCode(error, 'stale_receipt')) {
			throw error;
		}
	}
}

async function settleFailed({ lastRequests: signal }: Worker, { lease, receipt, attempt }: Job, error: unknown): Promise<void> {
	const reason = describeError(error).slice(0, maxReasonLength);
	const delay = `${Math.min(firstRetryDelay * 2 ** (attempt - 1), maxRetryDelay)}ms`;
	await lease.settle(error instanceof RejectError ? { reject: [receipt], reason } : { nack: [receipt], reason, delay }, { signal });
}

/** Logs that a job failed or could not be settled. */
export function warnJobFailed(error: unknown, job: Job): void {
	console.warn(`quire: attempt ${job.attempt} of job ${job.id} failed: ${describeError(error)}`);
}
