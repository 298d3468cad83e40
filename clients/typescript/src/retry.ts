import { type QuireError, withOutcome } from './errors.js';
import type { Request } from './request.js';

const firstBackoff = 50;
const maxBackoff = 2000;

/** A broker would have rejected every earlier attempt for the same reason, or would now have returned its result. */
const conclusiveCodes = ['condition_failed', 'sum_overflow', 'record_too_large'];

/** RetryState decides whether and when a failed request is retried. It has no clock or timer of its own. */
export class RetryState {
	readonly #request: Request;
	readonly #brokers: number;
	#failures = 0;
	#maybeApplied = false;

	constructor(request: Request, brokers: number) {
		this.#request = request;
		this.#brokers = brokers;
	}

	/**
	 * Records a failed attempt and returns the milliseconds to wait before the next one, or undefined to stop.
	 * `remaining` is the time left for retries, and `jitter` is a random number between 0 and 1.
	 */
	backoff(error: QuireError, remaining: number, jitter: number): number | undefined {
		this.#failures++;
		this.#maybeApplied ||= error.unknown || (error.again && (error.records ?? 0) > 0);
		const pause = error.retryAfter + Math.min(firstBackoff * 2 ** (this.#failures - 1), maxBackoff) * (0.5 + jitter / 2);
		return this.#retryable(error) && pause <= remaining ? pause : undefined;
	}

	/**
	 * Returns the error to report for the whole request. Its outcome covers all attempts: a write whose first response
	 * was lost may have been applied, even if the last attempt could not connect.
	 */
	outcome(error: QuireError): QuireError {
		const unknown = this.#request.write !== undefined && this.#maybeApplied && !conclusiveCodes.includes(error.code);
		return unknown === error.unknown ? error : withOutcome(error, unknown);
	}

	#retryable(error: QuireError): boolean {
		if (error.unknown && this.#request.write === 'once') {
			return false;
		}
		switch (error.code) {
			case 'member_fenced': // Only a new join can succeed.
				return false;
			case 'untrusted': // Waiting does not help, but another broker may have a valid certificate.
				return this.#failures < this.#brokers;
			case 'quota':
				return this.#request.waitsForQuota === true || (error.again && this.#request.callerWaits !== true);
			case 'overloaded':
			case 'disk_full':
			case 'limit_reached':
				return error.again && this.#request.callerWaits !== true;
			case 'store_failed': // The broker will be restarted.
				return this.#request.longRunning === true;
			default:
				return error.again;
		}
	}
}
