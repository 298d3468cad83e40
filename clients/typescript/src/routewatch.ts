import type { Request } from './request.js';

/** The milliseconds between two calls of `RouteWatch.tick`. */
export const tickInterval = 500;

/** Ticks without a response before a check. The second applies after a check, while no new request is sent. */
const checkAfter = 2;
const idleCheckAfter = 6;

/** Ticks for the response to a check. */
const checkTimeout = 3;

/** Ticks for a response, in addition to the wait of a long poll. An upload gets as many again for each MiB. */
const responseTimeout = 10;

/**
 * RouteWatch holds the pending requests of one route, and decides that it has stopped responding. It has no clock and
 * does no I/O.
 *
 * A long poll is silent on a healthy route too, so silence only causes a check. A check may use another connection than
 * the requests, so an overdue request fails the route even if checks succeed.
 */
export class RouteWatch<Key> {
	readonly #deadlines = new Map<Key, number>();
	#now = 0;
	#checkAt = Infinity;
	#failAt = Infinity;

	get pending(): Key[] {
		return [...this.#deadlines.keys()];
	}

	add(key: Key, { wait = 0, body }: Request): void {
		this.#deadlines.set(key, this.#now + wait / tickInterval + responseTimeout * (1 + (body?.length ?? 0) / (1 << 20)));
		this.#checkAt = Math.min(this.#checkAt, this.#now + checkAfter);
	}

	remove(key: Key): void {
		this.#deadlines.delete(key);
	}

	responded(to: 'request' | 'check'): void {
		this.#checkAt = this.#now + (to === 'check' ? idleCheckAfter : checkAfter);
		this.#failAt = Infinity;
	}

	tick(): 'wait' | 'check' | 'fail' {
		this.#now++;
		if ([this.#failAt, ...this.#deadlines.values()].some((deadline) => this.#now >= deadline)) {
			return 'fail';
		}
		if (this.#now < this.#checkAt || this.#failAt < Infinity) {
			return 'wait';
		}
		this.#failAt = this.#now + checkTimeout;
		return 'check';
	}
}
