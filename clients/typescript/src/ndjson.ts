import type { WireBytes } from './bytes.js';
import type { WireJobError } from './joberror.js';
import type { Reply } from './request.js';

/** One line of a response: a record, a job, a dead letter, a key, a gap or a cursor. */
export interface Line {
	type?: string;
	key?: WireBytes | null;
	value?: WireBytes | null;
	headers?: Record<string, WireBytes | null | (WireBytes | null)[]>;
	time?: string;
	append_time?: string;
	not_before?: string;
	expires?: string | null;
	written?: string;
	died?: string;
	version?: string;
	sum?: string;
	delta?: string;
	record_id?: string;
	id?: string;
	ids?: string[];
	deleted?: boolean;
	redriven?: boolean;
	receipt?: string;
	attempt?: number;
	attempts?: number;
	max_attempts?: number;
	last_attempt?: boolean;
	errors?: WireJobError[];
	duplicate?: boolean[];
	cursor?: string;
	at_end?: boolean;
	reason?: string;
	records?: number | null;
}

/** One response of a read or a listing. */
export interface Page {
	/** The lines before the cursor. */
	lines: Line[];
	/** Where the next page starts. The last page of a listing has no cursor. */
	cursor: string | undefined;
	atEnd: boolean;
}

/** Parses one JSON object. Sums and deltas are returned as strings, because a number loses precision above 2^53. */
export function parseLine(text: string): Line {
	const line = JSON.parse(text) as Line;
	// These patterns cannot match inside a string, where the quotes would be escaped.
	if (line.sum !== undefined) {
		line.sum = required(/[{,]"sum":(-?\d+)/.exec(text)?.[1]);
	}
	if (line.delta !== undefined) {
		line.delta = required(/[{,]"delta":(-?\d+)/.exec(text)?.[1]);
	}
	return line;
}

/** Parses all lines of a response. It throws if the last line is incomplete. */
export function parseLines(reply: Reply): Line[] {
	const lines = reply.text.split('\n');
	if (lines.pop() !== '') {
		throw new SyntaxError('the last line is incomplete');
	}
	return lines.filter((line) => line !== '').map(parseLine);
}

/** Parses a page of a listing. It throws if the headers announce a cursor that the body does not end with. */
export function parsePage(reply: Reply): Page {
	const lines = parseLines(reply);
	const last = lines.at(-1)?.type === 'cursor' ? lines.pop() : undefined;
	if (reply.headers.has('Quire-Cursor')) {
		required(last);
	}
	return { lines, cursor: last?.cursor, atEnd: last?.at_end ?? false };
}

/** Parses a page of records, which always ends with a cursor. */
export function parseRecordPage(reply: Reply): Page & { cursor: string } {
	const page = parsePage(reply);
	return { ...page, cursor: required(page.cursor) };
}

/** Returns a part of a response, or throws if it is missing. */
export function required<T>(value: T | undefined): T {
	if (value === undefined) {
		throw new SyntaxError('a required field is missing');
	}
	return value;
}

/** Converts an optional time of a response. */
export function optionalDate(time: string | null | undefined): Date | undefined {
	return typeof time === 'string' ? new Date(time) : undefined;
}
