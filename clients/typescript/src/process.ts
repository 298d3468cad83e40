import { checkArgument, checkOptions, show } from './check.js';
import { invalidArgument } from './errors.js';
import type { Job } from './job.js';
import { releaseUnsettled, settleOutcome } from './settle.js';
import { isWaitError, type Outcome, type Worker, type WorkerOptions } from './worker.js';

/** Works on one job. Returning acknowledges the job, throwing retries it, and throwing a RejectError dead-letters it. */
export type JobHandler = (job: Job) => unknown;

/** How `Queue.process` runs its handler. */
export interface ProcessOptions extends WorkerOptions {
	/** How many jobs are worked on at the same time, from 1 to 1000. Default: 1. */
	concurrency?: number;
	/** Overrides the queue's `lease` option for this worker. */
	lease?: string;
	/**
	 * Called when a handler throws or times out, or a job cannot be settled. If it throws, `process` fails. It takes the
	 * place of the warning in the log, unless these options also have a `logger`.
	 */
	onError?: (error: unknown, job: Job) => void;
}

/** Waits for up to `max` jobs, whose leases are extended until they are settled. It returns none once the worker has stopped. */
export type Claim = (max: number) => Promise<Job[]>;

const maxConcurrency = 1000;

/** Checks the types of the arguments of `Queue.process`. */
export function checkProcessArguments(handler: JobHandler, options: ProcessOptions): void {
	checkArgument('the handler', handler, 'function');
	checkOptions(options, { lease: 'duration', onError: 'function' });
	const { concurrency = 1 } = options;
	if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > maxConcurrency) {
		throw invalidArgument(`concurrency must be a whole number between 1 and ${maxConcurrency}, got ${show(concurrency)}`);
	}
}

/**
 * Runs a handler on jobs until the worker stops. It claims a job only when a handler can start on it at once.
 *
 * A job gives up its slot as soon as it only needs a plain acknowledgement, so the next claim overlaps with that request. A
 * job with effects keeps its slot until they have committed, because the next handler may read them.
 *
 * With `reportsFirst`, `onError` gets a failure before the queue does.
 */
export async function processJobs(worker: Worker, claim: Claim, handler: JobHandler, options: ProcessOptions, reportsFirst: boolean): Promise<void> {
	const { concurrency = 1 } = options;
	const failures: unknown[] = [];
	const fail = (error: unknown) => {
		failures.push(error);
		worker.stop();
	};
	const held = new Set<Promise<void>>();
	const withSlot = new Set<Job>();
	let wake: (() => void) | undefined;
	while (!worker.stopping.aborted) {
		// The second limit keeps a worker from running through the queue while its acknowledgements do not get through.
		const free = Math.min(concurrency - withSlot.size, 2 * concurrency - held.size);
		if (free === 0) {
			await new Promise<void>((resolve) => (wake = resolve));
			continue;
		}
		const jobs = await claim(free).catch((error: unknown) => {
			fail(error);
			return [];
		});
		for (const job of jobs) {
			const freeSlot = () => {
				withSlot.delete(job);
				wake?.();
			};
			withSlot.add(job);
			const run = runJob(worker, job, handler, options, freeSlot, reportsFirst).catch(fail).finally(() => {
				job.lease.stopExtending();
				held.delete(run);
				freeSlot();
			});
			held.add(run);
		}
	}
	await Promise.all(held);
	if (failures.length > 0) {
		throw failures[0];
	}
}

async function runJob(worker: Worker, claimed: Job, handler: JobHandler, options: ProcessOptions, freeSlot: () => void, reportsFirst: boolean): Promise<void> {
	const { onError, logger } = options;
	const { job, outcome } = await handle(worker, claimed, handler);
	const errors = 'error' in outcome ? [outcome.error] : [];
	if (outcome.type === 'returned' && !job.settled && job.tx.size === 0 && !job.lease.lost.aborted) {
		freeSlot();
	}
	const reported = new Map<unknown, Outcome>();
	const report = async (error: unknown) => {
		reported.set(error, await worker.call(() => onError?.(error, job), new AbortController()));
	};
	await settleOutcome(worker, job, outcome, reportsFirst ? report : undefined).catch((error: unknown) => errors.push(error));
	await releaseUnsettled(worker, job);
	for (const error of errors) {
		// A lost lease has been logged already.
		if ((logger || !onError) && !(job.lease.lost.aborted && error === job.lease.lost.reason)) {
			worker.log.failed(error, job);
		}
		const hook = reported.get(error);
		if (hook === undefined) {
			onError?.(error, job);
		} else if (hook.type === 'threw') {
			throw hook.error;
		} else if (hook.type === 'timeout') {
			worker.log.failed(hook.error, job);
		}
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
		if (!(await worker.pause(outcome.error, pauses, job.lease.lost, job.id))) {
			return { job, outcome: { type: 'stopped' } };
		}
	}
}
