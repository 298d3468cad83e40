import { type Bytes, encodeValue, requireBytes, toArray, toWire } from './bytes.js';
import { checkOptions } from './check.js';
import { invalidArgument } from './errors.js';
import { keyQuery, type Query } from './paths.js';
import { milliseconds } from './time.js';
import { checkId, messageIdHeader } from './write.js';

/** A record to append. */
export interface NewRecord {
	key?: Bytes | null;
	/** Strings, ArrayBuffers and their views are stored unchanged. Other values are stored as JSON. */
	value: unknown;
	headers?: Record<string, Bytes>;
	/** The event time. Default: the time at which the broker receives the record. */
	time?: Date;
	/** Within the topic's `duplicate-window`, only the first record with this ID and key is stored. */
	messageId?: string;
	/** Queues deliver the record only after this long, such as `10m`, or at this time. Other readers see it at once. */
	delay?: string | Date;
}

/** Checks the types of a record's optional fields. */
export function checkRecord(record: NewRecord): void {
	checkOptions(record, { headers: 'object', time: 'time', delay: 'delay' }, 'the record');
}

/** Encodes a record as one line of an upload, including the line break. */
export function encodeLine(record: NewRecord): string {
	return `${JSON.stringify(recordFields(record))}\n`;
}

/** Returns the JSON fields of a record. */
export function recordFields(record: NewRecord): object {
	checkRecord(record);
	const { key = null, time, delay, messageId } = record;
	const headers = headerEntries(record);
	if (messageId !== undefined) {
		checkId('messageId', messageId);
		headers.push([messageIdHeader, messageId]); // Replaces an earlier entry with this name.
	}
	const notBefore = typeof delay === 'object' || delay === undefined ? delay : new Date(Date.now() + milliseconds('delay', delay));
	return {
		key: key === null ? undefined : toWire(requireBytes('a key', key)),
		value: toWire(encodeValue(record.value)),
		headers: headers.length === 0 ? undefined : Object.fromEntries(headers.map(([name, value]) => [name, toWire(value)])),
		time: time?.toISOString(),
		not_before: notBefore?.toISOString(),
	};
}

/** Encodes a record for the route that appends a single value, which takes everything but the value in the query. */
export function encodeSingle(record: NewRecord): { query: Query; body: Bytes; messageId: string | undefined } {
	checkRecord(record);
	const { key = null, time, delay } = record;
	const headers = headerEntries(record);
	const idInHeaders = headers.find(([name]) => name === messageIdHeader)?.[1];
	const query = {
		...(key === null ? {} : keyQuery(key)),
		header: headers.filter(([name]) => name !== messageIdHeader).map(headerParameter),
		time: time?.toISOString(),
		delay: delay && typeof delay === 'object' ? `${Math.max(Number(delay) - Date.now(), 0)}ms` : delay,
	};
	const messageId = record.messageId ?? idInHeaders;
	if (messageId !== undefined) {
		checkId('messageId', messageId);
	}
	return { query, body: encodeValue(record.value), messageId };
}

function headerEntries(record: NewRecord): [string, Bytes][] {
	return Object.entries<Bytes | null | undefined>(record.headers ?? {})
		.filter(([, value]) => value !== undefined)
		.map(([name, value]) => [name, requireBytes(`the header ${JSON.stringify(name)}`, value ?? '')]);
}

function headerParameter([name, value]: [string, Bytes]): Bytes {
	if (name === '' || name.includes('=')) {
		throw invalidArgument(`in a conditional append, a header name must not be empty or contain "=", got ${JSON.stringify(name)}`);
	}
	return Uint8Array.from([...toArray(`${name}=`), ...toArray(value)]);
}
