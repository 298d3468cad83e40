import { Lease } from './lease.js';
import type { Line } from './ndjson.js';
import type { Queue } from './queue.js';
import { QuireRecord } from './records.js';

/** Without a delay, a loop would claim the same job again at once and never reach the jobs behind it. */
const loopNackDelay = '1s';

/** A record that was claimed from a queue. Its methods throw `stale_receipt` if its lease has ended. */
export class Job extends QuireRecord {
	/** Identifies this delivery in `Queue.settle`. */
	readonly receipt: string;
	/** How many times the record has been delivered, including this time. */
	readonly attempt: number;
	readonly #lease: Lease;

	constructor(queue: Queue, line: Line, lease = new Lease((verdicts) => queue.settle(verdicts), line.receipt ?? '')) {
		super(line);
		this.#lease = lease;
		this.receipt = lease.receipt;
		this.attempt = line.attempt ?? 1;
	}

	/** Whether `ack`, `nack` or `reject` has been called. */
	get settled(): boolean {
		return this.#lease.settled;
	}

	/** Aborts when an extension finds that the lease was lost. Another worker may have the job by then. */
	get signal(): AbortSignal {
		return this.#lease.lost;
	}

	/** Marks the job as done. */
	async ack(): Promise<void> {
		await this.#lease.settle({ ack: [this.receipt] });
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
