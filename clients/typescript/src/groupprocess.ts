import { onAbort } from './abort.js';
import type { GroupRecord } from './grouprecord.js';
import { isWaitError, type Outcome, type Worker, type WorkerOptions } from './worker.js';

/** Works on one record of a group. */
export type RecordHandler = (record: GroupRecord) => unknown;

/** How `Group.process` runs its handler. */
export interface GroupProcessOptions extends WorkerOptions {
	/**
	 * Called when the handler throws or times out, after its effects have been discarded. If the callback returns, the record
	 * is skipped, and effects that the callback added to `record.tx` commit with the batch. Default: `process` throws the error.
	 */
	onError?: (error: unknown, record: GroupRecord) => unknown;
}

/**
 * Calls the handler until it succeeds or fails through the record's fault, and adds its effects to the batch. It returns
 * false if the worker stopped first, in which case the batch must not be committed.
 */
export async function processRecord(worker: Worker, delivered: GroupRecord, handler: RecordHandler, options: GroupProcessOptions): Promise<boolean> {
	const fenced = delivered.signal;
	for (let pauses = 0; ; pauses++) {
		const outcome = await callHandler(worker, delivered, handler);
		if (outcome.type === 'stopped') {
			return false;
		}
		// The batch of a fenced member is never committed, and its loop joins again.
		if (outcome.type === 'returned' || fenced.aborted) {
			return true;
		}
		if (!isWaitError(outcome.error)) {
			if (!options.onError) {
				throw outcome.error;
			}
			await options.onError(outcome.error, delivered);
			return true;
		}
		if (!(await worker.pause(outcome.error, pauses, fenced))) {
			return !worker.stopping.aborted;
		}
	}
}

/** The handler gets a transaction of its own, so that neither a failed nor an abandoned handler adds effects to the batch. */
async function callHandler(worker: Worker, delivered: GroupRecord, handler: RecordHandler): Promise<Outcome> {
	const cancel = new AbortController();
	const unsubscribe = onAbort(delivered.signal, () => {
		cancel.abort(delivered.signal.reason);
	});
	const record = delivered.forHandler(cancel.signal);
	const outcome = await worker.call(() => handler(record), cancel);
	unsubscribe();
	record.tx.end();
	if (outcome.type === 'returned') {
		delivered.tx.merge(record.tx);
	}
	return outcome;
}
