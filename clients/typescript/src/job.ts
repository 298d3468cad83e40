import { onAbort } from './abort.js';
import { checkOptions } from './check.js';
import { describeError, QuireError } from './errors.js';
import { Lease } from './lease.js';
import type { Line } from './ndjson.js';
import { QuireRecord } from './records.js';
import type { RequestLimits } from './request.js';
import type { Tracing } from './tracing.js';
import { Transaction } from './transaction.js';
import type { Verdicts } from './verdicts.js';

/** What a job needs from its queue. */
interface JobQueue {
	readonly tracing: Tracing | undefined;
	settle(verdicts: Verdicts): Promise<void>;
	sendCommit(tx: Transaction, receipts: string[], limits: RequestLimits): Promise<void>;
}

/** Without a delay, a loop would claim the same job again at once and never reach the jobs behind it. */
const loopNackDelay = '1s';

/** A record that was claimed from a queue. Its methods throw `stale_receipt` if its lease has ended. */
export class Job extends QuireRecord {
	/** Identifies this delivery in `Queue.settle`. */
	readonly receipt: string;
	/** How many times the record has been delivered, including this time. */
	readonly attempt: number;
	/** Whether the job was a dead letter of a topic that is read by key. Later changes of its key may have come before it. */
	readonly redriven: boolean;
	readonly #line: Line;
	readonly #lease: Lease;
	readonly #queue: JobQueue;
	/** Aborts when the handler that got this object must stop working on it. */
	readonly #canceled: AbortSignal | undefined;
	#tx: Transaction | undefined;

	constructor(queue: JobQueue, line: Line, lease = new Lease((verdicts) => queue.settle(verdicts), line.receipt ?? ''), canceled?: AbortSignal) {
		super(line);
		this.#line = line;
		this.#lease = lease;
		this.#queue = queue;
		this.#canceled = canceled;
		this.receipt = lease.receipt;
		this.attempt = line.attempt ?? 1;
		this.redriven = line.redriven ?? false;
	}

	/** Whether `ack`, `nack`, `reject`, `release` or `snooze` has been called. */
	get settled(): boolean {
		return this.#lease.settled;
	}

	/**
	 * Aborts when an extension finds that the lease was lost. Another worker may have the job by then. In `process`, it also
	 * aborts after `timeout` or `shutdownTimeout`.
	 */
	get signal(): AbortSignal {
		return this.#canceled ?? this.#lease.lost;
	}

	/** Collects effects that are committed with the acknowledgement, all or nothing. Any other verdict discards them. */
	get tx(): Transaction {
		this.#tx ??= new Transaction(this.#queue.tracing);
		if (this.settled) {
			this.#tx.end();
		}
		return this.#tx;
	}

	/** Marks the job as done, and commits the effects in `tx`. If their condition fails, the job is delivered again. */
	async ack(): Promise<void> {
		this.#throwIfCanceled();
		await this.acknowledge({});
	}

	/**
	 * Returns the job to the queue, which uses up one of its attempts. It is delivered again after `delay` or the queue's
	 * `backoff`, whichever is longer. The default delay is `1s` in a loop or a handler, and none for a job from `claim`.
	 */
	async nack(options: { delay?: string; reason?: string } = {}): Promise<void> {
		checkOptions(options, { delay: 'duration' });
		this.#throwIfCanceled();
		const delay = options.delay?.toString() ?? (this.#lease.extending ? loopNackDelay : undefined);
		await this.#lease.settle({ nack: [this.receipt], delay, reason: reasonText(options.reason) });
	}

	/** Makes the job a dead letter. */
	async reject(reason?: string): Promise<void> {
		this.#throwIfCanceled();
		await this.#lease.settle({ reject: [this.receipt], reason: reasonText(reason) });
	}

	/** Returns the job to the queue at once, without using an attempt. It needs feature level 9. */
	async release(): Promise<void> {
		this.#throwIfCanceled();
		await this.#lease.settle({ release: [this.receipt] });
	}

	/**
	 * Returns the job to the queue for a duration such as `10m`, without using an attempt. It needs feature level 9. After
	 * `not_supported` or `invalid_argument`, the job is still unsettled.
	 */
	async snooze(delay: string): Promise<void> {
		this.#throwIfCanceled();
		await this.#lease.snooze(delay);
	}

	/** Resets the lease to expire after a duration such as `5m`. Automatic extensions then use that duration too. */
	async extend(lease: string): Promise<void> {
		this.#throwIfCanceled();
		await this.#lease.extend(lease);
	}

	/** @internal */
	get lease(): Lease {
		return this.#lease;
	}

	/** @internal Like ack, with limits on the request. */
	async acknowledge(limits: RequestLimits): Promise<void> {
		const tx = this.#tx;
		tx?.end();
		await this.#lease.acknowledge(limits, tx === undefined || tx.size === 0 ? undefined : () => this.#queue.sendCommit(tx, [this.receipt], limits));
	}

	/** @internal Returns the same delivery with an empty transaction, for one call of a handler that `cancel` can stop. */
	forHandler(cancel: AbortController): Job {
		const { lost } = this.#lease;
		const unsubscribe = onAbort(lost, () => {
			cancel.abort(lost.reason);
		});
		onAbort(cancel.signal, unsubscribe);
		return new Job(this.#queue, this.#line, this.#lease, cancel.signal);
	}

	#throwIfCanceled(): void {
		if (this.#canceled?.aborted) {
			throw new QuireError('stale_receipt', 'the handler was canceled and no longer holds the job', '', false, false, undefined, { cause: this.#canceled.reason });
		}
	}
}

/** Programs often pass the error that they caught. */
function reasonText(reason: unknown): string | undefined {
	return reason === undefined || reason === null ? undefined : describeError(reason);
}
