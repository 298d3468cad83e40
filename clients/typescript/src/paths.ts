import { byteString, type Bytes, requireBytes, toArray } from './bytes.js';
import { checkArgument } from './check.js';
import { invalidArgument, QuireError } from './errors.js';

/** Query parameters. An undefined value is omitted, and a list repeats the parameter. */
export type Query = Record<string, Bytes | Bytes[] | number | undefined>;

/** Returns the path of a topic. */
export function topicPath(name: string): string {
	return `/v1/topics/${pathSegment(name)}`;
}

/** Escapes a name for a path. URL parsers remove `.` and `..`, which would send the request to another resource. */
export function pathSegment(name: string): string {
	checkArgument('the name of a topic, group or queue', name, 'name');
	if (name === '' || name === '.' || name === '..') {
		throw new QuireError('invalid_name', `a name must not be empty, "." or "..", got ${JSON.stringify(name)}`);
	}
	return encodeURIComponent(name);
}

/** Returns the path of a job in a queue. */
export function jobPath(queuePath: string, id: string): string {
	checkArgument('the ID of a job', id, 'string');
	if (id === '' || id === '.' || id === '..') {
		throw invalidArgument(`the ID of a job must be a record ID, got ${JSON.stringify(id)}`);
	}
	return `${queuePath}/jobs/${encodeURIComponent(id)}`;
}

/** Appends a query to a path. Unlike URLSearchParams, it can encode bytes that are not UTF-8. */
export function withQuery(path: string, query: Query): string {
	const pairs = Object.entries(query).flatMap(([name, values]) =>
		[values ?? []].flat().map((value) => `${name}=${percentEncode(typeof value === 'number' ? String(value) : value)}`),
	);
	return pairs.length === 0 ? path : `${path}?${pairs.join('&')}`;
}

/** Returns the query parameter that names a key. */
export function keyQuery(key: Bytes): Query {
	const bytes = requireBytes('a key', key);
	return typeof bytes === 'string' ? { key: bytes } : { key64: btoa(byteString(bytes)) };
}

function percentEncode(value: Bytes): string {
	return byteString(toArray(value)).replace(/[^\w.~-]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`);
}
