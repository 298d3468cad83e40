import { hasCode, invalidArgument } from './errors.js';
import type { Extender } from './extender.js';
import type { RequestLimits } from './request.js';
import { milliseconds } from './time.js';
import type { Settle, Verdicts } from './verdicts.js';
import { isWaitError } from './worker.js';

/** The duration of a lease, in milliseconds, unless the queue's options set another. */
export const defaultLease = 30_000;

/** Lease is the claim on one job. An Extender can keep it alive. */
export class Lease {
	settled = false;
	readonly #send: Settle;
	readonly #lost = new AbortController();
	/** In milliseconds. */
	#duration: number;
	#extender: Extender | undefined;
	#onLost: (() => void) | undefined;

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
		return this.#extender !== undefined;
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
		await this.#trySettle(commit ?? (() => this.#send({ ack: [this.receipt] }, limits)));
	}

	/** Sends a snooze. The lease stays unsettled as in acknowledge, and also if the broker rejects the request itself. */
	async snooze(delay: string): Promise<void> {
		const duration = milliseconds('delay', delay);
		if (duration === 0) {
			throw invalidArgument(`the delay of a snooze must be positive, got ${JSON.stringify(delay)}`, 'use release to return the job at once');
		}
		await this.#trySettle(() => this.#send({ snooze: [this.receipt], delay: `${duration}ms` }, {}), ['not_supported', 'invalid_argument']);
	}

	async #trySettle(send: () => Promise<void>, harmlessCodes: string[] = []): Promise<void> {
		const settledBefore = this.settled;
		this.settled = true;
		try {
			await send();
		} catch (error) {
			const stillHeld = (this.extending && isWaitError(error)) || hasCode(error, ...harmlessCodes);
			this.settled = settledBefore || !stillHeld;
			throw error;
		} finally {
			if (this.settled) {
				this.stopExtending();
			}
		}
	}

	/** Extends the lease once, and keeps the new duration for later extensions. */
	async extend(duration: string): Promise<void> {
		const before = this.#duration;
		// The duration changes first, so that no later automatic extension undoes this one.
		this.#setDuration(milliseconds('lease', duration));
		try {
			await this.#send({ extend: [this.receipt], lease: `${this.#duration}ms` }, {});
		} catch (error) {
			this.#setDuration(before);
			if (hasCode(error, 'stale_receipt')) {
				this.#extensionRefused(error);
			}
			throw error;
		}
	}

	/** Has the lease extended until it is settled or lost, or until stopExtending is called. */
	startExtending(extender: Extender, onLost: () => void): void {
		this.#extender = extender;
		this.#onLost = onLost;
		this.#setDuration(this.#duration);
	}

	stopExtending(): void {
		this.#extender?.remove(this.receipt);
		this.#extender = this.#onLost = undefined;
	}

	#setDuration(duration: number): void {
		this.#duration = duration;
		this.#extender?.add(this.receipt, duration, this.#extensionRefused);
	}

	/** While a verdict is on its way, that may be what ended the lease. */
	readonly #extensionRefused = (error: unknown): void => {
		if (!this.settled) {
			this.#onLost?.();
			this.stopExtending();
			this.#lost.abort(error);
		}
	};
}
