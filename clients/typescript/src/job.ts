import { Lease } from './lease.js';
import type { Line } from './ndjson.js';
import type { Queue } from './queue.js';
import { QuireRecord } from './records.js';
import { Transaction } from './transaction.js';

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
	readonly #lease: Lease;
	readonly #queue: Queue;
	#tx: Transaction | undefined;

	constructor(queue: Queue, line: Line, lease = new Lease((verdicts) => queue.settle(verdicts), line.receipt ?? '')) {
		super(line);
		this.#lease = lease;
		this.#queue = queue;
		this.receipt = lease.receipt;
		this.attempt = line.attempt ?? 1;
		this.redriven = line.redriven ?? false;
	}

	/** Whether `ack`, `nack` or `reject` has been called. */
	get settled(): boolean {
		return this.#lease.settled;
	}

	/** Aborts when an extension finds that the lease was lost. Another worker may have the job by then. */
	get signal(): AbortSignal {
		return this.#lease.lost;
	}

	/** Collects effects that are committed with the acknowledgement, all or nothing. A nack or reject discards them. */
	get tx(): Transaction {
		this.#tx ??= new Transaction(this.#queue.tracing);
		if (this.settled) {
			this.#tx.end();
		}
		return this.#tx;
	}

	/** Marks the job as done, and commits the effects in `tx`. If their condition fails, the job is delivered again. */
	async ack(): Promise<void> {
		const tx = this.#tx;
		tx?.end();
		await (tx === undefined || tx.size === 0
			? this.#lease.settle({ ack: [this.receipt] })
			: this.#lease.settleWith(() => this.#queue.commit(tx, [this.receipt])));
	}

	/**
	 * Returns the job to the queue, which uses up one of its attempts. It is delivered again after `delay` or the queue's
	 * `backoff`, whichever is longer. The default delay is `1s` in a loop or a handler, and none for a job from `claim`.
	 */
	async nack({ delay, reason }: { delay?: string; reason?: string } = {}): Promise<void> {
		await this.#lease.settle({ nack: [this.receipt], delay: delay ?? (this.#lease.extending ? loopNackDelay : undefined), reason });
	}

	/** Makes the job a dead letter. */
	async reject(reason?: string): Promise<void> {
		await this.#lease.settle({ reject: [this.receipt], reason });
	}

	/** Resets the lease to expire after a duration such as `5m`. Automatic extensions then use that duration too. */
	async extend(lease: string): Promise<void> {
		await this.#lease.extend(lease);
	}
}
