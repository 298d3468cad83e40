// Reads a topic's newest records, and follows it.
//
// The live tail polls for the newest records since its previous request instead of streaming all of them. Its cost
// is therefore the same at any write rate, it holds no connection, and the broker counts the skipped records exactly.
import { list, path } from './api.js';
import { usePoll } from './poll.js';
import { useMemo } from './view.js';

/**
 * @import {Int} from './json.js'
 * @typedef {{row: number} & ((import('./types.js').LogRecord & {type: 'record'})
 *   | {type: 'gap', reason: string, records: Int | null} | {type: 'skipped', records: Int})} Row
 * @typedef {{rows: Row[], end: string, older?: string, skipped: bigint, scanned: Scan}} Tail
 * @typedef {{records: Int, bytes: Int, to?: string, remaining: Int}} Scan how far the first request searched
 */

export const pageSize = 50;
const maxRows = 200;
const liveInterval = 700;

let nextRow = 0;

/**
 * Returns the newest records that match a filter. While `live` is set, newer records are added at the top. Once it
 * is cleared, the rows stay as they are.
 * @param {string} topic
 * @param {import('./api.js').Query} filter
 * @param {boolean} live
 * @param {number} generation a change reads the newest records again
 */
export function useTail(topic, filter, live, generation) {
	const identity = [topic, filter, generation];
	const state = useMemo(() => ({ tail: /** @type {Tail | undefined} */ (undefined) }), [JSON.stringify(identity)]);
	return usePoll(
		async (signal) => {
			const previous = state.tail;
			if (previous && !live) return previous;
			const query = { ...filter, last: pageSize, from: previous?.end };
			const { items, last } = await list(path`topics/${topic}/records`, { query, signal });
			signal.throwIfAborted();
			return (state.tail = extend(previous, items, last));
		},
		identity,
		live ? liveInterval : 0,
	);
}

/**
 * @param {Tail | undefined} tail
 * @param {any[]} items the lines of a response, newest first
 * @param {{cursor: string, end: string, at_start?: boolean, remaining?: Int, scanned_bytes?: Int, scanned_records?: Int,
 *   scanned_to?: string}} last its last line
 * @returns {Tail}
 */
function extend(tail, items, { cursor, end, at_start: complete, remaining = 0, scanned_bytes: bytes = 0, scanned_records: records = 0, scanned_to: to }) {
	const skipped = tail && !complete ? BigInt(remaining) : 0n;
	const fresh = [...items, ...(skipped > 0n ? [{ type: 'skipped', records: remaining }] : [])].map((item) => ({ ...item, row: nextRow++ }));
	if (!tail) return { rows: fresh, end, older: complete ? undefined : cursor, skipped, scanned: { records, bytes, to, remaining } };
	const rows = [...fresh, ...tail.rows];
	const kept = rows.slice(0, maxRows);
	const older = rows.length > maxRows ? kept.findLast((row) => row.cursor)?.cursor : tail.older;
	return { rows: kept, end, older, skipped: tail.skipped + skipped, scanned: tail.scanned };
}
