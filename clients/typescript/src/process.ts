import { onAbort } from './abort.js';
import { hasCode, invalidArgument, QuireError, RejectError } from './errors.js';
import type { Job } from './job.js';
import { isSetupError } from './transaction.js';

/** Works on one job. Returning acknowledges the job, throwing retries it, and throwing a RejectError dead-letters it. */
export type JobHandler = (job: Job) => unknown;

/** How `Queue.process` runs its handler. */
export interface ProcessOptions {
	/** How many jobs are worked on at the same time, from 1 to 1000. Default: 1. */
	concurrency?: number;
	/** Stops claiming jobs. `process` returns when the running handlers have finished. Default: the queue's signal. */
	signal?: AbortSignal;
	/** Called when a handler throws or a job cannot be settled. If it throws, `process` fails. Default: a warning on the console. */
	onError?: (error: unknown, job: Job) => void;
}

/** Waits for up to `max` jobs, whose leases are extended until they are settled. */
export type Claim = (max: number, signal: AbortSignal) => Promise<Job[]>;

const maxConcurrency = 1000;
const firstRetryDelay = 1000;
const maxRetryDelay = 60_000;
const maxReasonLength = 250;

/** Runs a handler on jobs until the signal aborts. It claims a job only when a handler can start on it at once. */
export async function processJobs(claim: Claim, handler: JobHandler, options: ProcessOptions): Promise<void> {
	const { concurrency = 1, signal, onError = warnJobFailed } = options;
	if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > maxConcurrency) {
		throw invalidArgument(`concurrency must be a whole number between 1 and ${maxConcurrency}, got ${concurrency}`);
	}
	const stopped = new AbortController();
	const failures: unknown[] = [];
	const stop = () => {
		stopped.abort();
	};
	const fail = (error: unknown) => {
		failures.push(error);
		stop();
	};
	const running = new Set<Promise<void>>();
	let wake: (() => void) | undefined;
	const unsubscribe = onAbort(signal, stop);
	while (!stopped.signal.aborted) {
		if (running.size >= concurrency) {
			await new Promise<void>((resolve) => (wake = resolve));
			continue;
		}
		const jobs = await claim(concurrency - running.size, stopped.signal).catch((error: unknown) => {
			if (!stopped.signal.aborted) {
				fail(error);
			}
			return [];
		});
		for (const job of jobs) {
			const run = runJob(job, handler, onError).catch(fail).finally(() => {
				running.delete(run);
				wake?.();
			});
			running.add(run);
		}
	}
	unsubscribe();
	await Promise.all(running);
	if (failures.length > 0) {
		throw failures[0];
	}
}

async function runJob(job: Job, handler: JobHandler, onError: (error: unknown, job: Job) => void): Promise<void> {
	const errors: unknown[] = [];
	try {
		await handler(job);
	} catch (error) {
		errors.push(error);
	}
	let fatal: unknown;
	if (!job.settled) {
		await (errors.length === 0 ? ackOrNack(job) : settleFailed(job, errors[0])).catch((error: unknown) => {
			fatal = errors.length === 0 && job.tx.size > 0 && isSetupError(error) ? error : undefined;
			errors.push(error);
		});
	}
	if (fatal instanceof Error) {
		throw fatal;
	}
	for (const error of errors) {
		onError(error, job);
	}
}

/**
 * Acknowledges a job. A failed condition is not an error, because the queue delivers the job again. If the broker rejects
 * the job's transaction, the job is nacked with the error as its reason, and the error is thrown.
 */
export async function ackOrNack(job: Job): Promise<void> {
	try {
		await job.ack();
	} catch (error) {
		if (hasCode(error, 'condition_failed')) {
			return;
		}
		if (job.tx.size > 0 && error instanceof QuireError && !error.again && error.code !== 'stale_receipt') {
			await settleFailed(job, error).catch(() => undefined); // Otherwise the lease expires.
		}
		throw error;
	}
}

async function settleFailed(job: Job, error: unknown): Promise<void> {
	const reason = describe(error).slice(0, maxReasonLength);
	if (error instanceof RejectError) {
		await job.reject(reason);
	} else {
		await job.nack({ reason, delay: `${Math.min(firstRetryDelay * 2 ** (job.attempt - 1), maxRetryDelay)}ms` });
	}
}

/** Logs that a job failed or could not be settled. */
export function warnJobFailed(error: unknown, job: Job): void {
	console.warn(`quire: attempt ${job.attempt} of job ${job.id} failed: ${describe(error)}`);
}

function describe(error: unknown): string {
	if (error instanceof Error) {
		return error.message;
	}
	return typeof error === 'string' ? error : 'the handler threw a value that is not an Error';
}
