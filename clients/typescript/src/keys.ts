import { type Bytes, requireBytes } from './bytes.js';
import { checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { listAll } from './listing.js';
import { type Line, parseLine } from './ndjson.js';
import { keyQuery, type Query, topicPath, withQuery } from './paths.js';
import type { CallOptions, Reply, Request } from './request.js';
import { type Change, watchKeys, type WatchOptions } from './watch.js';
import { type Condition, writeHeaders } from './write.js';

/** How a key is read. */
export interface GetOptions extends CallOptions {
	/**
	 * `lease` asks the leader. `quorum` also confirms its leadership with a majority, so it does not depend on clocks.
	 * `stale-ok` works without the leader and may return an old value. Default: `lease`.
	 */
	consistency?: 'lease' | 'quorum' | 'stale-ok';
}

/** The options of every write to a key. */
export interface WriteOptions extends CallOptions {
	/**
	 * Only the first write to the key with this ID is applied, for at least two hours. Use a job's `id` to apply its
	 * effect once even if the job is delivered again. Default: a random ID, which covers the client's own retries.
	 */
	messageId?: string;
}

/** When a key expires after a write. Without these options it never expires. */
export interface ExpiryOptions {
	/** How long the key lives, such as `30m`. */
	ttl?: string;
	/** Keep the expiry time of an existing key. `ttl` then applies only to a new key. */
	keepTtl?: boolean;
}

/** A write to a key, without the parts that the caller's options decide. */
interface KeyWrite {
	method: 'PUT' | 'POST' | 'DELETE';
	action?: '/add' | '/touch';
	query?: Query;
	body?: Bytes;
}

/** KeyRequests sends the requests that caches and counters have in common. */
export class KeyRequests {
	readonly #connection: Connection;
	readonly #topic: string;
	readonly #path: string;

	constructor(connection: Connection, topic: string) {
		this.#connection = connection;
		this.#topic = topic;
		this.#path = `${topicPath(topic)}/keys`;
	}

	/** Reads a key as JSON. Versions are always taken from bodies, because compressing proxies rewrite or remove ETags. */
	async get(key: Bytes, options: GetOptions, version?: string): Promise<Line> {
		checkOptions(options, { consistency: 'string' });
		const { consistency, signal } = options;
		const path = withQuery(this.#path, { ...keyQuery(key), json: 'true', read: consistency, version });
		return this.#connection.call({ path, signal }, (reply) => parseLine(reply.text));
	}

	async write<T>(key: Bytes, write: KeyWrite, options: WriteOptions & Condition, parse: (reply: Reply) => T): Promise<T> {
		const { method, action = '', query, body } = write;
		const request: Request = {
			method,
			path: withQuery(this.#path + action, { ...keyQuery(key), ...query }),
			headers: writeHeaders(options, options.messageId),
			write: 'idempotent',
			topic: this.#topic,
			signal: options.signal,
		};
		return this.#connection.call(body === undefined ? request : { ...request, body }, parse);
	}

	async *scan<Item>(prefix: Bytes, { signal }: CallOptions, decode: (line: Line) => Item): AsyncGenerator<Item> {
		for await (const line of listAll(this.#connection, this.#path, { prefix: requireBytes('a prefix', prefix) }, signal)) {
			yield decode(line);
		}
	}

	watch<Item>(options: WatchOptions, decode: (line: Line) => Item): AsyncGenerator<Change<Item>> {
		return watchKeys(this.#connection, this.#path, options, decode);
	}
}

/** Checks the types of expiry options. */
export function checkExpiry(options: ExpiryOptions): void {
	checkOptions(options, { ttl: 'duration', keepTtl: 'flag' });
}

/** Returns the query parameters for expiry options. */
export function expiryQuery(options: ExpiryOptions): Query {
	checkExpiry(options);
	return { ttl: options.ttl, 'keep-ttl': options.keepTtl ? 'true' : undefined };
}
