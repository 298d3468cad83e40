// How a worker or a loop ends the attempt of a job.
import { failureReason, hasCode, RejectError } from './errors.js';
import type { Job } from './job.js';
import type { RequestLimits } from './request.js';
import { isRejectedCommit } from './transaction.js';
import { isWaitError, type Outcome, type Worker } from './worker.js';

/** The retry delay in a queue that has no `backoff` doubles between these limits. */
const firstRetryDelay = 1000;
const maxRetryDelay = 60_000;

/** Runs before a failure is sent to the queue. It must not throw. */
type BeforeFailure = (error: unknown) => Promise<void>;

/** Settles a job by the outcome of its handler. Afterwards, the caller must call releaseUnsettled. */
export async function settleOutcome(worker: Worker, job: Job, outcome: Outcome, before?: BeforeFailure): Promise<void> {
	if (job.settled || job.lease.setupError !== undefined) {
		return;
	}
	if (job.lease.lost.aborted) {
		if (outcome.type === 'returned') {
			throw job.lease.lost.reason; // The program must learn that the work was not acknowledged.
		}
	} else if (outcome.type === 'returned') {
		await ackOrNack(worker, job, before);
	} else if (outcome.type === 'stopped') {
		await release(worker, job);
	} else {
		await settleFailed(worker, job, outcome.error, before);
	}
}

/**
 * Releases a job that could not be settled in two cases. A canceled job keeps its slot and its key in the queue until its
 * worker lets go. And a setup error is not the job's fault, so it must not cost an attempt; it stops the worker and is thrown.
 */
export async function releaseUnsettled(worker: Worker, job: Job): Promise<void> {
	const { setupError, lost } = job.lease;
	if (job.settled || (setupError === undefined && !lost.aborted)) {
		return;
	}
	if (setupError !== undefined) {
		worker.stop();
	}
	await release(worker, job).catch((error: unknown) => {
		worker.log.failed(error, job);
	});
	if (setupError !== undefined) {
		throw setupError as Error;
	}
}

/** Returns an unfinished job to the queue. With a broker that is too old to release it, that uses an attempt. */
export async function release({ lastRequests: signal }: Worker, { lease, receipt }: Job): Promise<void> {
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

/** Acknowledges a job. If the broker rejects the content of its transaction, the job is nacked, and the error is thrown. */
async function ackOrNack(worker: Worker, job: Job, before?: BeforeFailure): Promise<void> {
	try {
		await persist(worker, job, (limits) => job.acknowledge(limits));
	} catch (error) {
		// If the transaction did commit, the queue refuses the nack. If the nack fails, the lease expires.
		if (!job.settled && job.lease.setupError === undefined && isRejectedCommit(error)) {
			await settleFailed(worker, job, error, before).catch((nackError: unknown) => {
				worker.log.failed(nackError, job);
			});
		}
		throw error;
	}
}

async function settleFailed(worker: Worker, job: Job, error: unknown, before?: BeforeFailure): Promise<void> {
	await before?.(error);
	if (job.settled) {
		return;
	}
	const [receipts, reason] = [[job.receipt], failureReason(error)];
	const delay = `${Math.min(firstRetryDelay * 2 ** (job.attempt - 1), maxRetryDelay)}ms`;
	const verdicts = error instanceof RejectError ? { reject: receipts, reason } : { nack: receipts, reason, default_delay: delay };
	await (job.failureTx.size > 0 ? persist(worker, job, (limits) => job.fail(verdicts, limits)) : job.fail(verdicts, { signal: worker.lastRequests }));
}

/**
 * Repeats a verdict for as long as it fails through no fault of the job, and releases the job if the worker stops first. A
 * failed condition is not an error, because the broker has then ended the attempt without the effects.
 */
async function persist(worker: Worker, job: Job, send: (limits: RequestLimits) => Promise<void>): Promise<void> {
	try {
		await worker.persist(() => send({ signal: worker.lastRequests, callerWaits: true }), job.lease.lost);
	} catch (error) {
		if (isWaitError(error) && worker.stopping.aborted) {
			await release(worker, job); // If the transaction did commit, the queue refuses this.
		} else if (!hasCode(error, 'condition_failed')) {
			throw error;
		}
	}
}
