// The responses that describe a queue.

/** The outstanding jobs of a queue. No job is in two counts. */
export interface QueueCounts {
	/** Jobs that are due. They also count while the queue is paused or at a limit. */
	ready: number;
	leased: number;
	/** Jobs whose producer's delay has not ended, or that were snoozed before any attempt had failed. */
	delayed: number;
	/** Jobs that have failed, and wait for their next attempt. */
	retrying: number;
	/** Jobs that wait for an earlier job of their key. */
	blocked: number;
	/** Set if the counts are not exact. */
	estimated?: boolean;
}

/** The state of a queue. */
export interface QueueInfo {
	depth: number;
	in_flight: number;
	/** The sum of the delayed and the retrying jobs. */
	delayed: number;
	/** Older brokers do not report these. */
	counts?: QueueCounts;
	dead: number;
	missed: number;
	oldest_seconds: number;
	settings: Record<string, string>;
}

/** What a purge removed, or would remove. */
export interface PurgeResult {
	/** The outstanding jobs that will not be delivered. */
	skipped: number;
	/** The running jobs whose leases end. */
	leased: number;
	/** Set if the counts are not exact. */
	estimated?: boolean;
}

/** One reason why a queue's workers get no jobs, or why it needs attention. */
export interface Finding {
	/** A stable identifier, such as `paused`, `no_workers` or `nothing_wrong`. */
	cause: string;
	/** A sentence that explains the cause. */
	what: string;
	/** A suggested remedy. */
	do: string;
	severity: 'ok' | 'info' | 'warning' | 'critical';
}

/** The result of `Queue.why`. */
export interface Diagnosis extends Finding {
	/** The error code, if the cause is that the broker rejects the workers' requests. */
	code?: string;
	/** A note about hot keys or a failing bucket. */
	also?: string;
	/** Further problems, the most severe first. */
	more?: Finding[];
}
