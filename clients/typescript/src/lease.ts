import { failureReason, hasCode } from './errors.js';
import type { Extender } from './extender.js';
import type { RequestLimits } from './request.js';
import { milliseconds } from './time.js';
import { isRejectedCommit, isSetupError } from './transaction.js';
import type { Settle, Verdicts } from './verdicts.js';
import { isWaitError } from './worker.js';

/** The duration of a lease, in milliseconds, unless the queue's options set another. */
export const defaultLease = 30_000;

/** Lease is the claim on one job. An Extender can keep it alive. */
export class Lease {
	settled = false;
	/** Set if the job's transaction failed as every other one would, for example because its topic is missing. */
	setupError: unknown;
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
	 * Sends an ack, or calls `commit` in its place. If that fails through no fault of the job, or the broker rejects the
	 * transaction, a lease that a loop extends stays unsettled, so that the loop can try again or return the job.
	 */
	async acknowledge(limits: RequestLimits, commit?: () => Promise<void>): Promise<void> {
		try {
			const send = commit ?? (() => this.#send({ ack: [this.receipt] }, limits));
			await this.#trySettle(send, (error) => commit !== undefined && this.extending && isRejectedCommit(error));
		} catch (error) {
			this.setupError = commit && isSetupError(error) ? error : undefined;
			throw error;
		}
	}

	/**
	 * Sends a nack, reject or snooze, or calls `commit` in its place. If the broker rejects that transaction, the verdict is
	 * sent without it, and the rejection is thrown. A commit or a snooze that fails through no fault of the job leaves the
	 * lease unsettled as in acknowledge, and so does a snooze that the broker rejects, or a setup error in a loop.
	 */
	async fail(verdicts: Verdicts, limits: RequestLimits, commit?: () => Promise<void>): Promise<void> {
		if (commit) {
			await this.#trySettle(commit, isRejectedCommit).catch(async (error: unknown) => {
				// Workers keep running during an upgrade.
				if (this.extending && isSetupError(error) && !hasCode(error, 'not_supported')) {
					this.setupError = error;
				} else if (isRejectedCommit(error)) {
					await this.fail(withRejection(verdicts, error), limits);
				}
				throw error;
			});
		} else if (verdicts.snooze) {
			await this.#trySettle(() => this.#send(verdicts, limits), (error) => hasCode(error, 'not_supported', 'invalid_argument'));
		} else {
			await this.settle(verdicts, limits);
		}
	}

	async #trySettle(send: () => Promise<void>, keepsLease: (error: unknown) => boolean): Promise<void> {
		const settledBefore = this.settled;
		this.settled = true;
		try {
			await send();
		} catch (error) {
			const stillHeld = (this.extending && isWaitError(error)) || keepsLease(error);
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

/**
 * Returns the verdict that replaces one whose effects were rejected. A snooze becomes a nack, because only a failed attempt
 * leaves an error on the job. The rejection comes first, so that truncation keeps it.
 */
function withRejection(verdicts: Verdicts, rejection: unknown): Verdicts {
	const failed: Verdicts = verdicts.snooze ? { nack: verdicts.snooze, default_delay: '1s', reason: 'snoozed' } : verdicts;
	return { ...failed, reason: `the failure transaction was rejected (${failureReason(rejection)}): ${failed.reason ?? ''}` };
}
