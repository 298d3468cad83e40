import { impliedReason, missingFeature } from './compat.js';

/** The body of an error response (RFC 9457), with the members that Quire adds. */
export interface Problem {
	code?: string;
	reason?: string;
	detail?: string;
	title?: string;
	hint?: string;
	again?: boolean;
	outcome?: string;
	line?: number;
	records?: number;
	refused?: string[];
}

/** A request was rejected by a broker or could not be completed. docs/reference/errors.md lists the codes. */
export class QuireError extends Error {
	override readonly name = 'QuireError';
	/** The number of milliseconds to wait before a retry, if a quota or a rate limit asked for that. Otherwise 0. */
	retryAfter = 0;
	/** For an upload: the number of the first line that failed, counted from 1. */
	line: number | undefined;
	/** For `stale_receipt` and `dead_letter_not_found`: the receipts or IDs that were rejected. The others were applied. */
	refused: string[] = [];
	/** The message without the code and the hint. */
	readonly detail: string;
	/** A stable cause that is more precise than the code, such as `object_not_found`. It is '' for most errors. */
	readonly reason: string;

	constructor(
		/** The error code, such as `topic_not_found`. */
		readonly code: string,
		message: string,
		/** Advice on how to fix the error. */
		readonly hint = '',
		/** Whether the same request may succeed later. */
		readonly again = false,
		/** Whether the write may have been applied despite the error. If false, it was not applied. */
		readonly unknown = false,
		/** For an upload: the number of records that were stored despite the error. */
		readonly records?: number,
		options?: ErrorOptions & { reason?: string | undefined },
	) {
		const reason = options?.reason ?? impliedReason(code, message);
		// A broker's message about a quota ends with more precise advice than the hint.
		const advised = reason === 'quota_reached';
		super(hint === '' || advised ? `${message} (${code})` : `${message} (${code}): ${hint}`, options);
		this.detail = message;
		this.reason = reason;
	}

	/** Reads the error from a failed response. */
	static async of(response: Response): Promise<QuireError> {
		return responseError(response.status, response.headers, await response.text().catch(() => ''));
	}
}

/** Throw this from the handler of `Queue.process` to dead-letter the job at once instead of retrying it. */
export class RejectError extends Error {
	override readonly name = 'RejectError';
}

/**
 * Throw this from the handler of `process` after a failure that is not the record's fault, such as an outage of a database.
 * The worker keeps the record, pauses for up to 5 seconds and calls the handler again. That uses no attempt, and has no limit.
 */
export class RetryLaterError extends Error {
	override readonly name = 'RetryLaterError';
}

/** Returns the text of anything that a handler can throw. It does not throw itself. */
export function describeError(error: unknown): string {
	try {
		const { message, name } = Object(error) as Partial<Record<string, unknown>>;
		if (typeof message === 'string') {
			return message === '' && typeof name === 'string' ? name : message;
		}
		return typeof error === 'object' ? JSON.stringify(error) : (error as string | number).toString();
	} catch {
		return 'the handler threw a value that is not an Error';
	}
}

/** The broker truncates a reason further, and marks the cut. */
const maxReasonLength = 2048;

/** Returns the reason that a job keeps for an error. The clients of all languages use the same words. */
export function failureReason(error: unknown): string {
	return (error instanceof QuireError ? error.detail : describeError(error)).slice(0, maxReasonLength);
}

/** Reports whether an error is a QuireError with one of the codes. */
export function hasCode(error: unknown, ...codes: string[]): error is QuireError {
	return error instanceof QuireError && codes.includes(error.code);
}

/** Returns the error for an argument that the client rejects before sending anything. */
export function invalidArgument(message: string, hint = ''): QuireError {
	return new QuireError('invalid_argument', message, hint);
}

/** Returns the error for a feature that the broker is too old for. */
export function notSupported(feature: string, level = 9): QuireError {
	return new QuireError('not_supported', `the broker does not support ${feature}`, `upgrade all brokers; this needs feature level ${level}`);
}

/** Returns a copy of an error with the given outcome. */
export function withOutcome(error: QuireError, unknown: boolean): QuireError {
	const options = { reason: error.reason, ...(error.cause === undefined ? {} : { cause: error.cause }) };
	const copy = new QuireError(error.code, error.detail, error.hint, error.again, unknown, error.records, options);
	return Object.assign(copy, { retryAfter: error.retryAfter, line: error.line, refused: error.refused });
}

/** Converts a broker's problem document to an error. */
export function problemError(problem: Problem): QuireError {
	const feature = missingFeature(problem.code ?? '', problem.detail ?? '');
	if (feature !== undefined) {
		return notSupported(feature.name, feature.level);
	}
	const error = new QuireError(
		problem.code ?? 'internal',
		problem.detail ?? problem.title ?? 'the request failed',
		problem.hint,
		problem.again,
		problem.outcome === 'unknown',
		problem.records,
		{ reason: problem.reason },
	);
	return Object.assign(error, { line: problem.line, refused: problem.refused ?? [] });
}

/** Converts a failed response to an error. The response may come from a proxy instead of a broker. */
export function responseError(status: number, headers: Headers, body: string): QuireError {
	const problem = parseProblem(body);
	const error = problem ? problemError(problem) : proxyError(status, body);
	if (error.code === 'quota' || (!problem && status === 429)) {
		error.retryAfter = 1000 * (Number(headers.get('Retry-After')) || 0);
	}
	return error;
}

function parseProblem(body: string): Problem | undefined {
	try {
		const problem = JSON.parse(body) as Problem | null;
		return typeof problem?.code === 'string' ? problem : undefined;
	} catch {
		return undefined;
	}
}

const proxyCodes: Record<number, string> = {
	401: 'login_needed',
	403: 'not_permitted',
	408: 'timeout',
	413: 'batch_too_large',
	429: 'overloaded',
	504: 'timeout',
};

const maxQuotedLength = 200;

function proxyError(status: number, body: string): QuireError {
	const quoted = body.replace(/<[^>]*>/g, ' ').replace(/[\s\p{Cc}]+/gu, ' ').trim().slice(0, maxQuotedLength);
	// A proxy that reports a server error may have forwarded the request first.
	const ambiguous = status >= 500 || status === 408;
	return new QuireError(
		proxyCodes[status] ?? 'unavailable',
		quoted === '' ? `HTTP status ${status}` : `HTTP status ${status}: ${quoted}`,
		'check the address and its scheme, and any proxy in front of the broker',
		ambiguous || status === 429,
		ambiguous,
	);
}
