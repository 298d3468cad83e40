import type { RequestLimits } from './request.js';

/** What to do with claimed jobs, each named by its receipt. */
export interface Verdicts {
	ack?: string[];
	nack?: string[];
	reject?: string[];
	extend?: string[];
	/** Returns jobs to the queue without using an attempt. It needs feature level 9. */
	release?: string[];
	/** Returns jobs to the queue for `delay`, without using an attempt. It needs feature level 9. */
	snooze?: string[];
	/** For `nack` and `snooze`: how long to wait before the next delivery. A nack waits at least for the queue's `backoff`. */
	delay?: string | undefined;
	/** For `nack` without `delay`: the delay if the queue has no `backoff`. The broker adds jitter. */
	default_delay?: string | undefined;
	/** For `extend`: the new duration of the leases. */
	lease?: string | undefined;
	/** For `nack` and `reject`: the reason that the job keeps among its errors. */
	reason?: string | undefined;
}

/** Sends verdicts to the job's queue. */
export type Settle = (verdicts: Verdicts, limits: RequestLimits) => Promise<void>;
