import { onAbort } from './abort.js';
import { checkArgument, checkOptions } from './check.js';
import { failureReason, QuireError } from './errors.js';
import { Lease } from './lease.js';
import type { Line } from './ndjson.js';
import { QuireRecord } from './records.js';
import type { RequestLimits } from './request.js';
import { milliseconds } from './time.js';
import type { Tracing } from './tracing.js';
import { Transaction } from './transaction.js';
import type { Verdicts } from './verdicts.js';

/** What a job needs from its queue. */
interface JobQueue {
	readonly tracing: Tracing | undefined;
	settle(verdicts: Verdicts): Promise<void>;
	sendCommit(tx: Transaction, verdicts: Verdicts, limits: RequestLimits): Promise<void>;
}

/** Without a delay, a loop would claim the same job again at once and never reach the jobs behind it. */
const loopNackDelay = '1s';

/** A record that was claimed from a queue. Its methods throw `stale_receipt` if its lease has ended. */
export class Job extends QuireRecord {
	/** Identifies this delivery in `Queue.settle`. */
	readonly receipt: string;
	/** How many times the record has been delivered, including this time. */
	readonly attempt: number;
	/** The queue's `max_attempts`. It is undefined if there is no limit, or if the broker is too old to report it. */
	readonly maxAttempts: number | undefined;
	/** Whether a failure now makes the job a dead letter. It is false if the broker is too old to report it. */
	readonly lastAttempt: boolean;
	/** Whether the job was a dead letter of a topic that is read by key. Later changes of its key may have come before it. */
	readonly redriven: boolean;
	readonly #line: Line;
	readonly #lease: Lease;
	readonly #queue: JobQueue;
	/** Aborts when the handler that got this object must stop working on it. */
	readonly #canceled: AbortSignal | undefined;
	#tx: Transaction | undefined;
	#failureTx: Transaction | undefined;

	constructor(queue: JobQueue, line: Line, lease = new Lease((verdicts) => queue.settle(verdicts), line.receipt ?? ''), canceled?: AbortSignal) {
		super(line);
		this.#line = line;
		this.#lease = lease;
		this.#queue = queue;
		this.#canceled = canceled;
		this.receipt = lease.receipt;
		this.attempt = line.attempt ?? 1;
		this.maxAttempts = line.max_attempts;
		this.lastAttempt = line.last_attempt ?? false;
		this.redriven = line.redriven ?? false;
	}

	/** Whether `ack`, `nack`, `reject`, `release` or `snooze` has been called. */
	get settled(): boolean {
		return this.#lease.settled;
	}

	/**
	 * Aborts when an extension finds that the job was canceled or its lease was lost, which takes about a second. In `process`,
	 * it also aborts after `timeout` or `shutdownTimeout`.
	 */
	get signal(): AbortSignal {
		return this.#canceled ?? this.#lease.lost;
	}

	/** Collects effects that are committed with the acknowledgement, all or nothing. Any other verdict discards them. */
	get tx(): Transaction {
		return (this.#tx = this.#open(this.#tx));
	}

	/**
	 * Collects effects that are committed with the nack, reject or snooze that ends this attempt, also after a timeout. An
	 * acknowledgement or a release discards them. If the broker rejects them, the worker stops or the attempt fails
	 * as for `tx`, and the job's error has both causes. It needs feature level 10.
	 */
	get failureTx(): Transaction {
		return (this.#failureTx = this.#open(this.#failureTx));
	}

	/** Marks the job as done, and commits the effects in `tx`. If their condition fails, the job is delivered again. */
	async ack(): Promise<void> {
		this.#throwIfCanceled();
		await this.acknowledge({});
	}

	/**
	 * Returns the job to the queue, which uses up one of its attempts. It is delivered again after `delay` or the queue's
	 * `backoff`, whichever is longer. With neither, it waits for `1s` in a loop or a handler, and not at all after `claim`.
	 */
	async nack(options: { delay?: string; reason?: string } = {}): Promise<void> {
		checkOptions(options, { delay: 'duration' });
		this.#throwIfCanceled();
		const delay = options.delay?.toString();
		const defaultDelay = delay === undefined && this.#lease.extending ? loopNackDelay : undefined;
		await this.fail({ nack: [this.receipt], delay, default_delay: defaultDelay, reason: reasonText(options.reason) });
	}

	/** Makes the job a dead letter. */
	async reject(reason?: string): Promise<void> {
		this.#throwIfCanceled();
		await this.fail({ reject: [this.receipt], reason: reasonText(reason) });
	}

	/** Returns the job to the queue at once, without using an attempt. It needs feature level 9. */
	async release(): Promise<void> {
		this.#throwIfCanceled();
		await this.#lease.settle({ release: [this.receipt] });
	}

	/**
	 * Returns the job to the queue without using an attempt: for a duration such as `10m`, for a number of milliseconds, or
	 * until a time. A wait that has already ended is not an error. It needs feature level 9. If the broker rejects the
	 * snooze with `not_supported` or `invalid_argument`, the job is still unsettled.
	 */
	async snooze(delay: string | number | Date): Promise<void> {
		this.#throwIfCanceled();
		await this.fail({ snooze: [this.receipt], delay: `${snoozeMilliseconds(delay)}ms` });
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
		await this.#lease.acknowledge(limits, this.#commitOf(this.#tx, { ack: [this.receipt] }, limits));
	}

	/** @internal Sends a nack, reject or snooze, with the effects in `failureTx`. */
	async fail(verdicts: Verdicts, limits: RequestLimits = {}): Promise<void> {
		await this.#lease.fail(verdicts, limits, this.#commitOf(this.#failureTx, verdicts, limits));
	}

	/** @internal Returns the same delivery with empty transactions, for one call of a handler that `cancel` can stop. */
	forHandler(cancel: AbortController): Job {
		const { lost } = this.#lease;
		const unsubscribe = onAbort(lost, () => {
			cancel.abort(lost.reason);
		});
		onAbort(cancel.signal, unsubscribe);
		return new Job(this.#queue, this.#line, this.#lease, cancel.signal);
	}

	#open(tx = new Transaction(this.#queue.tracing)): Transaction {
		if (this.settled) {
			tx.end();
		}
		return tx;
	}

	/** Ends a transaction, and returns the function that commits it, unless it is empty. */
	#commitOf(tx: Transaction | undefined, verdicts: Verdicts, limits: RequestLimits): (() => Promise<void>) | undefined {
		tx?.end();
		return tx === undefined || tx.size === 0 ? undefined : () => this.#queue.sendCommit(tx, verdicts, limits);
	}

	#throwIfCanceled(): void {
		if (this.#canceled?.aborted) {
			throw new QuireError('stale_receipt', 'the handler was canceled and no longer holds the job', '', false, false, undefined, { cause: this.#canceled.reason });
		}
	}
}

/** Programs often pass the error that they caught. */
function reasonText(reason: unknown): string | undefined {
	return reason === undefined || reason === null ? undefined : failureReason(reason);
}

/** The broker needs a positive delay. */
function snoozeMilliseconds(delay: string | number | Date): number {
	checkArgument('the delay', delay, 'snooze');
	const ms = typeof delay === 'string' ? milliseconds('delay', delay) : Number(delay) - (typeof delay === 'number' ? 0 : Date.now());
	return Math.max(Math.ceil(ms), 1);
}
