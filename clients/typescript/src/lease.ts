import { hasCode } from './errors.js';
import type { Request } from './request.js';
import { milliseconds, repeat } from './time.js';

/** What to do with claimed jobs, each named by its receipt. */
export interface Verdicts {
	ack?: string[];
	nack?: string[];
	reject?: string[];
	extend?: string[];
	/** For `nack`: how long to wait before the next delivery. */
	delay?: string | undefined;
	/** For `extend`: the new duration of the leases. */
	lease?: string | undefined;
	/** For `nack` and `reject`: the reason that a dead letter keeps. */
	reason?: string | undefined;
}

/** Sends verdicts to the job's queue. */
export type Settle = (verdicts: Verdicts, limits: Pick<Request, 'signal' | 'timeout'>) => Promise<void>;

/** The duration of a lease, in milliseconds, unless the queue's options set another. */
export const defaultLease = 30_000;

/** With four extensions per lease, two in a row can be lost without losing the lease. */
const extensionsPerLease = 4;

/** Lease is the claim on one job. It can extend itself in the background. */
export class Lease {
	settled = false;
	readonly #send: Settle;
	readonly #lost = new AbortController();
	/** In milliseconds. */
	#duration: number;
	#stopExtending: (() => void) | undefined;

	constructor(send: Settle, readonly receipt: string, duration = defaultLease) {
		this.#send = send;
		this.#duration = duration;
	}

	/** Aborts when the broker rejects an extension. */
	get lost(): AbortSignal {
		return this.#lost.signal;
	}

	/** Whether a loop is extending the lease. */
	get extending(): boolean {
		return this.#stopExtending !== undefined;
	}

	/** Sends the final verdict. Extensions continue until the broker has responded, because that may take retries. */
	async settle(verdicts: Verdicts): Promise<void> {
		await this.settleWith(() => this.#send(verdicts, {}));
	}

	/** Like settle, for a verdict that has a request of its own. */
	async settleWith(send: () => Promise<void>): Promise<void> {
		this.settled = true;
		try {
			await send();
		} finally {
			this.stopExtending();
		}
	}

	/** Extends the lease once, and keeps the new duration for later extensions. */
	async extend(duration: string): Promise<void> {
		const extended = milliseconds('lease', duration);
		await this.#sendExtension(extended, {});
		this.#duration = extended;
		if (this.extending) {
			this.startExtending();
		}
	}

	/** Extends the lease periodically until it is settled or lost, or until stopExtending is called. */
	startExtending(): void {
		this.stopExtending();
		const timeout = this.#duration / extensionsPerLease;
		// A failed extension needs no handling here, because the next one follows.
		this.#stopExtending = repeat(timeout, (signal) => this.#sendExtension(this.#duration, { signal, timeout }).catch(() => undefined));
	}

	stopExtending(): void {
		this.#stopExtending?.();
		this.#stopExtending = undefined;
	}

	async #sendExtension(duration: number, limits: Pick<Request, 'signal' | 'timeout'>): Promise<void> {
		try {
			await this.#send({ extend: [this.receipt], lease: `${duration}ms` }, limits);
		} catch (error) {
			if (hasCode(error, 'stale_receipt') && !this.settled) {
				this.stopExtending();
				this.#lost.abort(error);
			}
			throw error;
		}
	}
}
