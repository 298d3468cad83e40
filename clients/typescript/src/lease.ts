import { hasCode } from './errors.js';
import type { RequestLimits } from './request.js';
import { milliseconds, repeat } from './time.js';
import { isWaitError } from './worker.js';

/** What to do with claimed jobs, each named by its receipt. */
export interface Verdicts {
	ack?: string[];
	nack?: string[];
	reject?: string[];
	extend?: string[];
	/** Returns jobs to the queue without using an attempt. It needs feature level 9. */
	release?: string[];
	/** For `nack`: how long to wait before the next delivery. */
	delay?: string | undefined;
	/** For `extend`: the new duration of the leases. */
	lease?: string | undefined;
	/** For `nack` and `reject`: the reason that a dead letter keeps. */
	reason?: string | undefined;
}

/** Sends verdicts to the job's queue. */
export type Settle = (verdicts: Verdicts, limits: RequestLimits) => Promise<void>;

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
	async settle(verdicts: Verdicts, limits: RequestLimits = {}): Promise<void> {
		this.settled = true;
		try {
			await this.#send(verdicts, limits);
		} finally {
			this.stopExtending();
		}
	}

	/**
	 * Sends an ack, or calls `commit` in its place. If that fails through no fault of the job, a lease that a loop extends stays
	 * unsettled, so that the loop can try again.
	 */
	async acknowledge(limits: RequestLimits, commit?: () => Promise<void>): Promise<void> {
		const settledBefore = this.settled;
		this.settled = true;
		try {
			await (commit ? commit() : this.#send({ ack: [this.receipt] }, limits));
		} catch (error) {
			this.settled = settledBefore || !this.extending || !isWaitError(error);
			throw error;
		} finally {
			if (this.settled) {
				this.stopExtending();
			}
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

	async #sendExtension(duration: number, limits: RequestLimits): Promise<void> {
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
