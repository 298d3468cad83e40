import { type Bytes, byteString, encodeValue, requireBytes, toArray, toWire } from './bytes.js';
import { checkArgument, checkOptions, deltaText } from './check.js';
import type { Connection } from './connection.js';
import { hasCode, invalidArgument, QuireError } from './errors.js';
import { checkExpiry, type ExpiryOptions } from './keys.js';
import { required } from './ndjson.js';
import { type NewRecord, recordFields } from './newrecord.js';
import type { Request, RequestLimits } from './request.js';
import { type Tracing, withTraceContext } from './tracing.js';
import { isWaitError } from './worker.js';
import type { Condition } from './write.js';

/** The last write of a transaction to a key. `value` is undefined after a delete. */
interface OwnWrite {
	value: Bytes | undefined;
}

/**
 * A transaction collects effects on any topics, and sends nothing until it is committed with its input. At most one
 * transaction commits for an input, and each of its effects is then applied exactly once. One effect may have a condition.
 *
 * Use `job.tx` in a queue, `record.tx` in a group, and `quire.transaction()` otherwise.
 */
export class Transaction {
	readonly #tracing: Tracing | undefined;
	readonly #effects: object[] = [];
	readonly #writes = new Map<string, OwnWrite>();
	/** The transaction into which this one will be merged. */
	readonly #parent: Transaction | undefined;
	#ended = false;

	constructor(tracing?: Tracing, parent?: Transaction) {
		this.#tracing = tracing;
		this.#parent = parent;
	}

	/** The number of effects. */
	get size(): number {
		return this.#effects.length;
	}

	/** Appends a record to a log. A condition needs a log with `key_index`. */
	append(topic: string, record: NewRecord, condition: Condition = {}): void {
		this.#add({ append: topicField(topic), ...recordFields(withTraceContext(this.#tracing, topic, record)), ...conditionFields(condition) });
		if (record.key !== undefined && record.key !== null) {
			this.#writes.set(writeId(topic, record.key), { value: encodeValue(record.value) });
		}
	}

	/** Sets a key of a cache. The value is encoded like that of a record. */
	put(topic: string, key: Bytes, value: unknown, options: ExpiryOptions & Condition = {}): void {
		const bytes = encodeValue(value);
		this.#add({ put: topicField(topic), key: keyField(key), value: toWire(bytes), ...expiryFields(options), ...conditionFields(options) });
		this.#writes.set(writeId(topic, key), { value: bytes });
	}

	/** Deletes a key of a cache or counter. */
	delete(topic: string, key: Bytes, condition: Pick<Condition, 'ifVersion'> = {}): void {
		this.#add({ delete: topicField(topic), key: keyField(key), ...conditionFields(condition) });
		this.#writes.set(writeId(topic, key), { value: undefined });
	}

	/** Adds a whole number to a key of a counter. */
	add(topic: string, key: Bytes, delta: number | bigint = 1, options: ExpiryOptions = {}): void {
		this.#add({ add: topicField(topic), key: keyField(key), delta: deltaText(delta), ...expiryFields(options) });
	}

	/** Returns the effects in the form of the HTTP API. */
	toJSON(): readonly object[] {
		return this.#effects;
	}

	/** @internal Returns the transaction's last write to a key, if it has one. */
	ownWrite(topic: string, key: Bytes): OwnWrite | undefined {
		return this.#writes.get(writeId(topic, key)) ?? this.#parent?.ownWrite(topic, key);
	}

	/** @internal Returns an empty transaction that sees this one's writes. Its effects count only once they are merged. */
	branch(): Transaction {
		return new Transaction(this.#tracing, this);
	}

	/** @internal Adds the effects of a branch. */
	merge(branch: Transaction): void {
		for (const effect of branch.#effects) {
			this.#add(effect);
		}
		for (const [id, write] of branch.#writes) {
			this.#writes.set(id, write);
		}
	}

	/** @internal Rejects further effects, which would never be committed. */
	end(): void {
		this.#ended = true;
	}

	#add(effect: object): void {
		if (this.#ended) {
			throw invalidArgument('the transaction has ended, because its job or batch is finished', 'await all work that adds effects');
		}
		this.#effects.push(effect);
	}
}

function topicField(topic: string): string {
	checkArgument('the topic', topic, 'string');
	return topic;
}

function keyField(key: Bytes): unknown {
	return toWire(requireBytes('a key', key));
}

function writeId(topic: string, key: Bytes): string {
	return `${topic}\0${byteString(toArray(requireBytes('a key', key)))}`;
}

function conditionFields(condition: Condition): object {
	checkOptions(condition, { ifVersion: 'string', ifAbsent: 'boolean' });
	return { if_version: condition.ifVersion, if_absent: condition.ifAbsent };
}

function expiryFields(options: ExpiryOptions): object {
	checkExpiry(options);
	return { ttl: options.ttl?.toString(), keep_ttl: options.keepTtl ? true : undefined };
}

/** The response to a commit. */
interface Committed {
	repeated: boolean;
	cursor?: string;
}

/** The broker closes the connection on a longer body, which can hide its error and look like an outage. */
const maxBodyBytes = 8 << 20;

/** Sends a transaction. The broker answers a retry with the first result. */
export async function sendCommit(connection: Connection, request: Pick<Request, 'path' | 'headers'> & RequestLimits, body: object): Promise<Committed> {
	const json = JSON.stringify(body);
	// A UTF-16 code unit takes at most three bytes, so most bodies need no encoding to be measured.
	if (json.length * 3 > maxBodyBytes && toArray(json).length > maxBodyBytes) {
		throw new QuireError('batch_too_large', `the transaction's request exceeds the limit of ${maxBodyBytes} bytes`, 'split the transaction', false, false);
	}
	try {
		return await connection.call({ ...request, method: 'POST', body: json, write: 'idempotent' }, (reply) => {
			const { repeated, ...rest } = JSON.parse(reply.text) as Partial<Committed>;
			return { ...rest, repeated: required(repeated) };
		});
	} catch (error) {
		if (hasCode(error, 'invalid_argument') && /^route .* not found$/.test(error.detail)) {
			throw new QuireError('not_supported', 'the broker is too old to support transactions', 'upgrade it', false, error.unknown);
		}
		throw error;
	}
}

/** Reports whether the broker rejected a job's transaction for good, and left the job with its worker. */
export function isRejectedCommit(error: unknown): boolean {
	return error instanceof QuireError && !error.again && !isWaitError(error) && !hasCode(error, 'stale_receipt', 'condition_failed', 'canceled');
}

/** Reports whether a transaction failed because of the broker's topics, permissions or version, as every other one would. */
export function isSetupError(error: unknown): boolean {
	return hasCode(error, 'not_supported', 'not_permitted', 'topic_not_found', 'wrong_topic_type', 'no_key_index');
}
