import type { Gate } from './gate.js';

/** A request that any broker of the cluster can serve. */
export interface Request {
	method?: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
	/** The path and the query. */
	path: string;
	headers?: Record<string, string>;
	body?: string | Uint8Array;
	signal?: AbortSignal | undefined;
	/** Ends the retries but not the attempt in flight, whose result the caller needs. It must abort before `signal` does. */
	stopRetries?: AbortSignal;
	/** How long the broker may hold the request before it responds, in milliseconds. */
	wait?: number;
	/**
	 * Marks a write, whose errors report whether it may have been applied. After an ambiguous failure, an `idempotent`
	 * write is retried and a `once` write is not.
	 */
	write?: 'idempotent' | 'once';
	/** The topic to name if the response reports a shortened duplicate window. */
	topic?: string;
	/** Marks a request of a long-running loop, which is retried for `reconnectTimeout` instead of `retryTimeout`. */
	longRunning?: boolean;
	/** Lowers both the retry timeout and the request timeout to this many milliseconds. */
	timeout?: number;
	/** The caller waits out a quota, overload or a lack of space itself, so those errors are not retried. */
	callerWaits?: boolean;
	/** Retries also at a quota that only an operator or other clients can free, such as the number of connections. */
	waitsForQuota?: boolean;
	/** Each attempt waits for its turn here. */
	gate?: Gate;
}

/** The parts of a request that limit how long it takes. */
export type RequestLimits = Pick<Request, 'signal' | 'timeout' | 'callerWaits' | 'gate'>;

/** A successful response with its complete body. */
export interface Reply {
	status: number;
	headers: Headers;
	text: string;
}

/** The option that every single call accepts. */
export interface CallOptions {
	/** Cancels the call. A write then fails with `canceled`; a read throws the signal's reason. */
	signal?: AbortSignal;
}

/** The longest time that a long poll waits for records, in milliseconds. */
export const pollWait = 30_000;
