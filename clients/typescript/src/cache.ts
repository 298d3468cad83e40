import { type Bytes, encodeValue, fromWire, toArray, toText } from './bytes.js';
import { checkArgument, checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { hasCode } from './errors.js';
import { type ExpiryOptions, expiryQuery, type GetOptions, KeyRequests, type WriteOptions } from './keys.js';
import { type Line, optionalDate, parseLine, required } from './ndjson.js';
import type { CallOptions, Reply } from './request.js';
import type { Transaction } from './transaction.js';
import type { Change, WatchOptions } from './watch.js';
import type { Condition } from './write.js';

/** A value and its version. */
export interface Entry {
	value: Uint8Array;
	/** The value decoded as UTF-8. */
	text: string;
	version: string;
}

/** A key of a cache with its value. */
export interface CacheItem extends Entry {
	key: Bytes;
	/** The time at which the key expires, if it does. */
	expires: Date | undefined;
}

/** The condition, expiry and message ID of a put. */
export interface PutOptions extends WriteOptions, ExpiryOptions, Condition {}

/** A cache holds the newest value of each key. A write resolves when a majority of replicas has it on disk. */
export class Cache {
	readonly #keys: KeyRequests;
	readonly #topic: string;

	constructor(connection: Connection, topic: string) {
		this.#topic = topic;
		this.#keys = new KeyRequests(connection, topic);
	}

	/**
	 * Returns a key's value, or undefined if it has none. With `version`, it returns that value if it is still stored. With
	 * `tx`, it observes that transaction's own writes, whose version is empty.
	 */
	async get(key: Bytes, options: GetOptions & { version?: string; tx?: Transaction } = {}): Promise<CacheItem | undefined> {
		checkOptions(options, { version: 'string', tx: 'transaction' });
		const own = options.version === undefined ? options.tx?.ownWrite(this.#topic, key) : undefined;
		if (own !== undefined) {
			const { value } = own;
			return value === undefined ? undefined : { key, value: toArray(value).slice(), text: toText(value), version: '', expires: undefined };
		}
		try {
			return decodeItem(await this.#keys.get(key, options, options.version));
		} catch (error) {
			if (hasCode(error, 'key_not_found')) {
				return undefined;
			}
			throw error;
		}
	}

	/** Sets a key's value and returns the new version. The value is encoded like that of a record. */
	async put(key: Bytes, value: unknown, options: PutOptions = {}): Promise<string> {
		return this.#keys.write(key, { method: 'PUT', query: expiryQuery(options), body: encodeValue(value) }, options, parseVersion);
	}

	/** Deletes a key. It succeeds if the key has no value. */
	async delete(key: Bytes, options: WriteOptions & Pick<Condition, 'ifVersion'> = {}): Promise<void> {
		await this.#keys.write(key, { method: 'DELETE' }, options, () => undefined);
	}

	/** Resets a key to expire after `ttl`, or never for `0`, and returns its version. Throws `key_not_found` without a value. */
	async touch(key: Bytes, ttl: string, options: CallOptions & Pick<Condition, 'ifVersion'> = {}): Promise<string> {
		checkArgument('ttl', ttl, 'duration');
		return this.#keys.write(key, { method: 'POST', action: '/touch', query: { ttl } }, options, parseVersion);
	}

	/** Lists all keys with a prefix. It is not a snapshot: keys that change during the scan may have either value. */
	scan(prefix: Bytes = '', options: CallOptions = {}): AsyncGenerator<CacheItem> {
		return this.#keys.scan(prefix, options, decodeItem);
	}

	/** Follows the changes of the cache, in order for each key. */
	watch(options: WatchOptions = {}): AsyncGenerator<Change<CacheItem>> {
		return this.#keys.watch(options, decodeItem);
	}
}

function decodeItem(line: Line): CacheItem {
	const value = fromWire(line.value ?? line.sum ?? '');
	return { key: fromWire(line.key ?? ''), value: toArray(value), text: toText(value), version: line.version ?? '', expires: optionalDate(line.expires) };
}

function parseVersion(reply: Reply): string {
	return required(parseLine(reply.text).version);
}
