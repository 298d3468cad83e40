import { defaultAddress } from './addresses.js';
import { Cache } from './cache.js';
import { checkArgument } from './check.js';
import { Connection } from './connection.js';
import { Counter } from './counter.js';
import { listAll } from './listing.js';
import type { Logger } from './log.js';
import { type Options, resolveOptions } from './options.js';
import { topicPath, withQuery } from './paths.js';
import type { CallOptions } from './request.js';
import { encodeSettings, type TopicSettings } from './settings.js';
import { Topic } from './topic.js';
import { sendCommit, Transaction } from './transaction.js';
import { writeHeaders } from './write.js';

/** A topic's name and type. */
export interface TopicInfo {
	name: string;
	type: string;
}

/** A topic's settings and size. */
export interface TopicDescription extends TopicInfo {
	settings: Record<string, string>;
	records: number;
	bytes: number;
}

/** A client of one cluster. Share it across a program. It does not need to be closed. */
export class Quire {
	readonly #connection: Connection;

	/**
	 * `addresses` are the HTTP addresses of one or more brokers, as a list or separated by commas, or a credential URL
	 * from `quire access create`. An address without a scheme uses HTTPS if there is a token, and HTTP otherwise.
	 * The default is the environment variable QUIRE_URL, then QUIRE_HTTP, then `http://127.0.0.1:4680`.
	 */
	constructor(addresses: string | string[] = defaultAddress(), options: Options = {}) {
		this.#connection = new Connection(resolveOptions(addresses, options));
	}

	/** @internal */
	get logger(): Logger {
		return this.#connection.logger;
	}

	/** Returns a handle for an existing log. */
	topic(name: string): Topic {
		return new Topic(this.#connection, name);
	}

	/** Returns a handle for an existing cache. It can also read the keys of a log with `key_index`. */
	cache(name: string): Cache {
		return new Cache(this.#connection, name);
	}

	/** Returns a handle for an existing counter. */
	counter(name: string): Counter {
		return new Counter(this.#connection, name);
	}

	/** Returns an empty transaction, for `commit` or `Queue.commit`. */
	transaction(): Transaction {
		return new Transaction(this.#connection.tracing);
	}

	/**
	 * Applies the effects of a transaction that has no input, all or nothing. If a transaction with the same `messageId` and
	 * the same first topic has committed within that topic's `duplicate-window`, nothing changes and `repeated` is true.
	 * The default ID is random, which covers the client's own retries.
	 */
	async commit(tx: Transaction, { messageId, signal }: CallOptions & { messageId?: string } = {}): Promise<{ repeated: boolean }> {
		checkArgument('tx', tx, 'transaction');
		const headers = writeHeaders({}, messageId);
		return tx.size === 0 ? { repeated: false } : sendCommit(this.#connection, { path: '/v1/commit', headers, signal }, { effects: tx });
	}

	/** Creates a topic. Returns false if it already exists with this type and these settings, even from a retry of this call. */
	async create(name: string, type: 'log' | 'cache' | 'counter' = 'log', settings: TopicSettings = {}, { signal }: CallOptions = {}): Promise<boolean> {
		checkArgument('type', type, 'string');
		const body = JSON.stringify({ type, settings: encodeSettings(settings) });
		const reply = await this.#connection.send({ method: 'PUT', path: topicPath(name), body, write: 'idempotent', signal });
		return reply.status === 201;
	}

	/** Returns a topic's settings and size. */
	async describe(name: string, { signal }: CallOptions = {}): Promise<TopicDescription> {
		return this.#connection.call({ path: topicPath(name), signal }, (reply) => JSON.parse(reply.text) as TopicDescription);
	}

	/** Changes some of a topic's settings. */
	async configure(name: string, settings: TopicSettings, { signal }: CallOptions = {}): Promise<void> {
		const body = JSON.stringify({ settings: encodeSettings(settings) });
		await this.#connection.send({ method: 'PATCH', path: topicPath(name), body, write: 'idempotent', signal });
	}

	/** Lists the topics. */
	topics({ signal }: CallOptions = {}): AsyncGenerator<TopicInfo> {
		return listAll(this.#connection, '/v1/topics', {}, signal) as AsyncGenerator<TopicInfo>;
	}

	/** Deletes a topic and all its records. */
	async delete(name: string, { signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'DELETE', path: withQuery(topicPath(name), { confirm: name }), write: 'once', signal });
	}
}
