import { byteString, toArray } from './bytes.js';
import { checkOptions } from './check.js';
import { invalidArgument } from './errors.js';

/** The record header that holds a message ID. */
export const messageIdHeader = 'quire-message-id';

const maxIdBytes = 255;

/** A condition on the key of a write. If it does not hold, the write fails with `condition_failed`. */
export interface Condition {
	/** Write only if the key still has this version. */
	ifVersion?: string;
	/** Write only if the key has no value. */
	ifAbsent?: boolean;
}

/** Returns 128 random bits as text. crypto.randomUUID is not used because pages served over plain HTTP lack it. */
export function randomId(): string {
	return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** Throws if an ID would not reach the broker unchanged, which could make two different IDs equal. */
export function checkId(what: string, id: unknown): asserts id is string {
	if (typeof id !== 'string' || id === '' || toArray(id).length > maxIdBytes || /^[ "]|[ "]$|\p{Cc}|\p{Cs}/u.test(id)) {
		throw invalidArgument(
			`${what} must be text of 1 to ${maxIdBytes} bytes, without control characters and without a space or quote at either end, got ${JSON.stringify(id)}`,
		);
	}
}

/** Checks an ID and returns it as the value of an HTTP header, in UTF-8. */
export function encodeHeaderId(what: string, id: string): string {
	checkId(what, id);
	return byteString(toArray(id));
}

/** Returns the HTTP headers of a single write. Without a message ID it generates one, so that retries are deduplicated. */
export function writeHeaders(condition: Condition, messageId = randomId()): Record<string, string> {
	checkOptions(condition, { ifVersion: 'string', ifAbsent: 'boolean' });
	const { ifVersion, ifAbsent } = condition;
	const headers: Record<string, string> = { 'Idempotency-Key': encodeHeaderId('messageId', messageId) };
	if (ifVersion !== undefined) {
		if (!/^[\x21\x23-\x7e]+$/.test(ifVersion)) {
			throw invalidArgument(`ifVersion must be a version that the broker returned, got ${JSON.stringify(ifVersion)}`);
		}
		headers['If-Match'] = `"${ifVersion}"`;
	}
	if (ifAbsent === true) {
		headers['If-None-Match'] = '*';
	}
	return headers;
}
