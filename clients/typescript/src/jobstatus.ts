import { decodeJobErrors, type JobError, type WireJobError } from './joberror.js';
import { optionalDate, required } from './ndjson.js';
import type { Reply } from './request.js';

/** Where a job is in its queue. A `delayed` job waits for the producer's delay, a retry or the end of a snooze. */
export type JobState = 'waiting' | 'delayed' | 'leased' | 'dead' | 'done';

/** The state of one job in one queue. */
export interface JobStatus {
	id: string;
	state: JobState;
	/** The number of attempts that the job has used, including a running one. It is 0 if the job was done before the call. */
	attempts: number;
	/** When a delayed job becomes ready. */
	due: Date | undefined;
	/** Whether the job waits for an earlier job of its key. */
	blocked: boolean;
	/** Whether the queue has yet to read the job from the topic. */
	unread: boolean;
	/** Whether the queue is paused. */
	paused: boolean;
	/** Whether the job was a dead letter before. */
	redriven: boolean;
	/** The name of the worker that holds a leased job, or ''. */
	consumer: string;
	leaseEnds: Date | undefined;
	/** Whether the transaction of a leased job is being committed. */
	committing: boolean;
	/** Why a dead job failed, or ''. */
	reason: string;
	died: Date | undefined;
	/** Identifies a dead job in `Queue.redrive` and `Queue.discard`. It is '' until the dead letter is stored. */
	deadLetter: string;
	/** Whether the job is done because it was canceled. The queue remembers that only for a limited time. */
	canceled: boolean;
	/** The last failed attempts, oldest first. It is empty below feature level 10. */
	errors: JobError[];
}

type Renamed = 'due' | 'leaseEnds' | 'died' | 'deadLetter' | 'errors';
type WireStatus = Partial<Omit<JobStatus, Renamed> & Record<'due' | 'lease_ends' | 'died' | 'dead_letter', string> & { errors: WireJobError[] }>;

/** Parses the response of a request for one job. */
export function parseJobStatus(reply: Reply): JobStatus {
	const job = JSON.parse(reply.text) as WireStatus;
	return {
		id: required(job.id),
		state: required(job.state),
		attempts: job.attempts ?? 0,
		due: optionalDate(job.due),
		blocked: job.blocked ?? false,
		unread: job.unread ?? false,
		paused: job.paused ?? false,
		redriven: job.redriven ?? false,
		consumer: job.consumer ?? '',
		leaseEnds: optionalDate(job.lease_ends),
		committing: job.committing ?? false,
		reason: job.reason ?? '',
		died: optionalDate(job.died),
		deadLetter: job.dead_letter ?? '',
		canceled: job.canceled ?? false,
		errors: decodeJobErrors(job.errors),
	};
}
