import { type Bytes, requireBytes } from './bytes.js';
import { checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { parseRecordPage } from './ndjson.js';
import { keyQuery, type Query, withQuery } from './paths.js';
import { type Gap, QuireRecord, reportGap } from './records.js';
import { pollWait, type Request } from './request.js';
import { anchorStart } from './start.js';

/** Where a read starts and which records it returns. */
export interface ReadOptions {
	/** `start`, `end`, a cursor, a time, a duration ago such as `90m`, or, with `key`, a version. Default: `start`. */
	from?: string | Date;
	/** Read only the records with this key. */
	key?: Bytes;
	/** Read only the records whose key starts with this prefix. */
	keyPrefix?: Bytes;
	/** Stop at the end of the topic instead of waiting for more records. */
	untilEnd?: boolean;
	/** Ends the loop, which throws the signal's reason. */
	signal?: AbortSignal;
	/** Called when records were deleted before they were read. Default: a warning in the log. */
	onGap?: (gap: Gap) => void;
}

/** The records of a topic. After a failure it reconnects without skipping or repeating a record. */
export interface Reading extends AsyncIterable<QuireRecord> {
	/** The position after the last record that the loop received. Pass it as `from` to resume there. */
	readonly cursor: string;
}

/** TopicReading implements Reading with long polls. */
export class TopicReading implements Reading {
	cursor: string;
	readonly #connection: Connection;
	readonly #path: string;
	readonly #options: ReadOptions;
	readonly #filter: Query;

	constructor(connection: Connection, path: string, options: ReadOptions) {
		checkOptions(options, { from: 'position', untilEnd: 'flag', signal: 'signal', onGap: 'function' });
		const { key, keyPrefix } = options;
		const from = options.from ?? 'start';
		this.cursor = typeof from === 'string' ? from : from.toISOString();
		this.#connection = connection;
		this.#path = path;
		this.#options = options;
		this.#filter = {
			...(key === undefined ? {} : keyQuery(key)),
			'key-prefix': keyPrefix === undefined ? undefined : requireBytes('keyPrefix', keyPrefix),
		};
	}

	async *[Symbol.asyncIterator](): AsyncGenerator<QuireRecord> {
		const { untilEnd = false, signal, onGap } = this.#options;
		const start = anchorStart(this.cursor);
		// The first request does not wait, so that a relative start becomes a cursor at once.
		let page = await this.#connection.call(() => this.#request(start(), 0), parseRecordPage);
		for (;;) {
			for (const line of page.lines) {
				signal?.throwIfAborted();
				if (line.type === 'gap') {
					reportGap(line, onGap, this.#connection.logger);
				} else if (line.type === 'record') {
					this.cursor = line === page.lines.at(-1) ? page.cursor : (line.cursor ?? this.cursor);
					yield new QuireRecord(line);
				}
			}
			this.cursor = page.cursor;
			if (untilEnd && page.atEnd) {
				return;
			}
			page = await this.#connection.call(this.#request(page.cursor, untilEnd ? 0 : pollWait), parseRecordPage);
		}
	}

	#request(from: string, wait: number): Request {
		return {
			path: withQuery(this.#path, { from, wait: `${wait}ms`, ...this.#filter }),
			headers: { Accept: 'application/x-ndjson; cursors=each' },
			signal: this.#options.signal,
			wait,
			longRunning: this.#options.untilEnd !== true,
		};
	}
}
