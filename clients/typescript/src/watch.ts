import { type Bytes, fromWire, requireBytes } from './bytes.js';
import { checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { invalidArgument } from './errors.js';
import { type Line, parseLine } from './ndjson.js';
import { keyQuery, withQuery } from './paths.js';
import { type Gap, reportGap } from './records.js';
import type { Request } from './request.js';

/** Which changes a watch reports. The default is all changes from the moment that it connects. */
export interface WatchOptions {
	/** Watch only this key. */
	key?: Bytes;
	/** Watch only the keys with this prefix. */
	prefix?: Bytes;
	/** Start with a snapshot of the current values, and send a new snapshot whenever changes were missed. */
	retained?: boolean;
	/** Ends the loop, which throws the signal's reason. */
	signal?: AbortSignal;
	/** Called when changes were missed. Default: a warning in the log, unless `retained` is set. */
	onGap?: (gap: Gap) => void;
}

/**
 * An event of a watch. A snapshot consists of the `put` events between `resync-begin` and `resync-end`; keys that it does
 * not include have no value. If a snapshot is interrupted, a new one starts with `resync-begin`. Expiry has no event.
 */
export type Change<Item> = ({ type: 'put' } & Item) | { type: 'deleted'; key: Bytes } | { type: 'resync-begin' | 'resync-end' };

/** Follows the changes of a cache or a counter, and resumes after the last event when it reconnects. */
export async function* watchKeys<Item>(
	connection: Connection,
	path: string,
	options: WatchOptions,
	decode: (line: Line) => Item,
): AsyncGenerator<Change<Item>> {
	checkOptions(options, { retained: 'flag', signal: 'signal', onGap: 'function' });
	const { retained = false, signal, onGap } = options;
	const request = watchRequest(path, options);
	for (;;) {
		// The broker sends no ID before a snapshot is complete, and sends a snapshot only to a request without an ID.
		let lastId: string | undefined;
		const resume = () => (lastId === undefined ? request : { ...request, headers: { ...request.headers, 'Last-Event-ID': lastId } });
		for await (const event of connection.events(resume)) {
			signal?.throwIfAborted();
			lastId = event.id ?? lastId;
			if (event.type === 'change') {
				yield decodeChange(parseLine(event.data), decode);
			} else if (event.type === 'gap') {
				if (onGap !== undefined || !retained) {
					reportGap(parseLine(event.data), onGap, connection.logger);
				}
				if (retained) {
					break;
				}
			}
		}
	}
}

function watchRequest(path: string, { key, prefix, retained, signal }: WatchOptions): Request {
	if (key !== undefined && prefix !== undefined) {
		throw invalidArgument('a watch takes a key or a prefix, not both');
	}
	const filter = key === undefined ? { prefix: requireBytes('a prefix', prefix ?? '') } : keyQuery(key);
	return {
		path: withQuery(path, { ...filter, retained: retained ? 'true' : undefined }),
		headers: { Accept: 'text/event-stream' },
		signal,
		longRunning: true,
	};
}

function decodeChange<Item>(line: Line, decode: (line: Line) => Item): Change<Item> {
	if (line.type === 'resync-begin' || line.type === 'resync-end') {
		return { type: line.type };
	}
	if (line.type === 'deleted' || line.deleted) {
		return { type: 'deleted', key: fromWire(line.key ?? '') };
	}
	return { type: 'put', ...decode(line) };
}
