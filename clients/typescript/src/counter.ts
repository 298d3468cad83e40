import { type Bytes, fromWire } from './bytes.js';
import { checkArgument, deltaText } from './check.js';
import type { Connection } from './connection.js';
import { QuireError } from './errors.js';
import { type ExpiryOptions, expiryQuery, type GetOptions, KeyRequests, type WriteOptions } from './keys.js';
import { type Line, optionalDate, required } from './ndjson.js';
import type { CallOptions } from './request.js';
import type { Change, WatchOptions } from './watch.js';

/** A key of a counter with its sum. */
export interface Sum {
	key: Bytes;
	sum: bigint;
	/** The time at which the key expires, if it does. */
	expires: Date | undefined;
}

/** The expiry and message ID of an add. */
export interface AddOptions extends WriteOptions, ExpiryOptions {}

/** A counter holds an exact 64-bit sum for each key. */
export class Counter {
	readonly #keys: KeyRequests;

	constructor(connection: Connection, topic: string) {
		this.#keys = new KeyRequests(connection, topic);
	}

	/** Adds a whole number, which may be negative, and returns the new sum. A retried add is counted once. */
	async add(key: Bytes, delta: number | bigint = 1, options: AddOptions = {}): Promise<bigint> {
		const query = { delta: deltaText(delta), ...expiryQuery(options) };
		// The line break shows that no digits were cut off.
		return this.#keys.write(key, { method: 'POST', action: '/add', query }, options, (reply) => BigInt(required(/^-?\d+\n$/.exec(reply.text)?.[0])));
	}

	/** Returns a key's sum, which is 0 if nothing was added. */
	async get(key: Bytes, options: GetOptions = {}): Promise<bigint> {
		return decodeSum(await this.#keys.get(key, options)).sum;
	}

	/** Deletes a key, which resets its sum to 0. */
	async delete(key: Bytes, options: WriteOptions = {}): Promise<void> {
		await this.#keys.write(key, { method: 'DELETE' }, options, () => undefined);
	}

	/** Resets a key to expire after `ttl`, or never for `0`. */
	async touch(key: Bytes, ttl: string, options: CallOptions = {}): Promise<void> {
		checkArgument('ttl', ttl, 'duration');
		await this.#keys.write(key, { method: 'POST', action: '/touch', query: { ttl } }, options, () => undefined);
	}

	/** Lists the sums of all keys with a prefix. */
	scan(prefix: Bytes = '', options: CallOptions = {}): AsyncGenerator<Sum> {
		return this.#keys.scan(prefix, options, decodeSum);
	}

	/** Follows the sums. Adds that arrive close together may be reported as one change. */
	watch(options: WatchOptions = {}): AsyncGenerator<Change<Sum>> {
		return this.#keys.watch(options, decodeSum);
	}
}

function decodeSum(line: Line): Sum {
	if (line.sum === undefined) {
		throw new QuireError('wrong_topic_type', 'the topic is not a counter', 'read it with quire.cache');
	}
	return { key: fromWire(line.key ?? ''), sum: BigInt(line.sum), expires: optionalDate(line.expires) };
}
