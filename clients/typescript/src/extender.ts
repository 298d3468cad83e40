import { hasCode } from './errors.js';
import { repeat } from './time.js';
import type { Settle } from './verdicts.js';

/** With four extensions per lease, two in a row can be lost without losing the lease. */
const extensionsPerLease = 4;
const maxReceiptsPerRequest = 1000;

/** A worker learns from a refused extension that a job was canceled, so it extends at least this often. In milliseconds. */
const maxExtensionInterval = 1000;

interface HeldLease {
	duration: number;
	onRefused: (error: unknown) => void;
}

/** The leases that have the same duration. */
interface Batch {
	receipts: Set<string>;
	stop: () => void;
}

/** Extender extends the leases of one queue's running jobs, with one request for all that have the same duration. */
export class Extender {
	readonly #send: Settle;
	readonly #held = new Map<string, HeldLease>();
	readonly #batches = new Map<number, Batch>();

	constructor(send: Settle) {
		this.#send = send;
	}

	/** Extends a lease until it is removed, or changes its duration. `onRefused` is called each time that the broker says it has ended. */
	add(receipt: string, duration: number, onRefused: (error: unknown) => void): void {
		if (this.#held.get(receipt)?.duration === duration) {
			return;
		}
		this.remove(receipt);
		this.#held.set(receipt, { duration, onRefused });
		const receipts = this.#batches.get(duration)?.receipts ?? this.#startBatch(duration);
		receipts.add(receipt);
	}

	remove(receipt: string): void {
		const duration = this.#held.get(receipt)?.duration ?? NaN;
		const batch = this.#batches.get(duration);
		this.#held.delete(receipt);
		if (batch?.receipts.delete(receipt) && batch.receipts.size === 0) {
			this.#batches.delete(duration);
			batch.stop();
		}
	}

	#startBatch(duration: number): Set<string> {
		const receipts = new Set<string>();
		const interval = Math.min(duration / extensionsPerLease, maxExtensionInterval);
		const ticksPerTimeout = Math.floor(duration / extensionsPerLease / interval);
		let ticksToWait = 0;
		const stop = repeat(interval, async (signal) => {
			// Requests must not pile up at a slow broker, so the next one waits until this one has ended or is about to time out.
			if (--ticksToWait > 0) {
				return;
			}
			ticksToWait = ticksPerTimeout;
			const all = [...receipts];
			const parts = Array.from({ length: Math.ceil(all.length / maxReceiptsPerRequest) }, () => all.splice(0, maxReceiptsPerRequest));
			await Promise.all(parts.map((part) => this.#extend(part, duration, signal)));
			ticksToWait = 0;
		});
		this.#batches.set(duration, { receipts, stop });
		return receipts;
	}

	/** A failed extension is not an error, because the next one follows. */
	async #extend(receipts: string[], duration: number, signal?: AbortSignal): Promise<void> {
		try {
			await this.#send({ extend: receipts, lease: `${duration}ms` }, { signal, timeout: duration / extensionsPerLease });
		} catch (error) {
			if (hasCode(error, 'stale_receipt')) {
				for (const receipt of error.refused.length > 0 ? error.refused : receipts) {
					this.#held.get(receipt)?.onRefused(error);
				}
			}
		}
		// If a handler has lengthened its lease meanwhile, this request may have undone that.
		for (const receipt of receipts) {
			const current = this.#held.get(receipt)?.duration ?? 0;
			if (current > duration) {
				await this.#extend([receipt], current);
			}
		}
	}
}
