import { checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { invalidArgument } from './errors.js';
import { type EventSourceOptions, eventSourceUrl } from './eventsource.js';
import { Group, type GroupOptions } from './group.js';
import { anonymousIdentity } from './identity.js';
import { parseLine, parseRecordPage, required } from './ndjson.js';
import { encodeLine, encodeSingle, type NewRecord } from './newrecord.js';
import { pathSegment, topicPath, withQuery } from './paths.js';
import { Producer, type ProducerOptions } from './producer.js';
import { Queue, type QueueOptions } from './queue.js';
import { type Reading, type ReadOptions, TopicReading } from './reading.js';
import type { CallOptions } from './request.js';
import { withTraceContext } from './tracing.js';
import { type Enqueued, upload, uploadForId } from './upload.js';
import { type Condition, messageIdHeader, writeHeaders } from './write.js';

/** A log, which can be appended to and read as a stream, by a consumer group or as a work queue. */
export class Topic {
	readonly #connection: Connection;
	readonly #path: string;

	constructor(connection: Connection, readonly name: string) {
		this.#connection = connection;
		this.#path = topicPath(name);
	}

	/** Returns a producer, which appends many records in order and in batches. */
	producer(options: ProducerOptions = {}): Producer {
		checkOptions(options, { name: 'string' });
		return new Producer(this.#connection, this.name, options);
	}

	/** Appends one record. The promise resolves when a majority of replicas has it on disk. */
	async append(record: NewRecord, options: CallOptions = {}): Promise<void> {
		await upload(this.#connection, this.name, anonymousIdentity, [encodeLine(this.#traced(record))], options.signal);
	}

	/**
	 * Like `append`, but returns the record's ID, which identifies its job in every queue. For a duplicate `messageId` it
	 * returns the ID of the first record, or '' if that has been removed. It needs feature level 9.
	 */
	async appendWithId(record: NewRecord, options: CallOptions = {}): Promise<string> {
		return (await this.enqueue(record, options)).id;
	}

	/** Like `appendWithId`, but also returns whether the record was a duplicate. */
	async enqueue(record: NewRecord, options: CallOptions = {}): Promise<Enqueued> {
		const { id, duplicate } = await uploadForId(this.#connection, this.name, encodeLine(this.#traced(record)), options.signal);
		// Without a message ID, the broker can only have recognized the client's own retry.
		return { id, duplicate: duplicate && (record.messageId ?? record.headers?.[messageIdHeader]) !== undefined };
	}

	/** Appends one record if its key meets a condition, and returns the key's new version. The topic needs `key_index`. */
	async appendIf(record: NewRecord, options: Condition & CallOptions): Promise<string> {
		checkOptions(options, { ifVersion: 'string', ifAbsent: 'boolean' }, 'the condition');
		if (options.ifVersion === undefined && options.ifAbsent !== true) {
			throw invalidArgument('appendIf needs ifVersion or ifAbsent', 'use append for a record without a condition');
		}
		const { query, body, messageId } = encodeSingle(this.#traced(record));
		const path = withQuery(`${this.#path}/records`, query);
		const headers = { ...writeHeaders(options, messageId), 'Content-Type': 'application/octet-stream' };
		return this.#connection.call(
			{ method: 'POST', path, headers, body, write: 'idempotent', topic: this.name, signal: options.signal },
			(reply) => required(parseLine(reply.text).version),
		);
	}

	/** Reads records, in order for each key: `for await (const record of topic.read())`. */
	read(options: ReadOptions = {}): Reading {
		return new TopicReading(this.#connection, `${this.#path}/records`, options);
	}

	/** Returns a cursor at the current end of the topic. A read from it receives every record appended afterwards. */
	async endCursor({ signal }: CallOptions = {}): Promise<string> {
		const path = withQuery(`${this.#path}/records`, { from: 'end', max: 1 });
		return (await this.#connection.call({ path, signal }, parseRecordPage)).cursor;
	}

	/**
	 * Returns a URL for `new EventSource(url)`, which cannot send a token in a header. The URL contains a short-lived
	 * token that can only read this topic, so a server can pass it to a page that has no credentials.
	 */
	async eventSourceUrl(options: EventSourceOptions = {}): Promise<string> {
		checkOptions(options, { ttl: 'duration', from: 'position' });
		return eventSourceUrl(this.#connection, this.name, options);
	}

	/** Returns a consumer group, whose members share the topic's keys. */
	group(name: string, options: GroupOptions = {}): Group {
		return new Group(this.#connection, `${this.#path}/groups/${pathSegment(name)}`, options, this.name);
	}

	/** Returns a work queue, which delivers each record to one worker at a time, under a lease. */
	queue(name: string, options: QueueOptions = {}): Queue {
		return new Queue(this.#connection, `${this.#path}/queues/${pathSegment(name)}`, options, this.name, name);
	}

	#traced(record: NewRecord): NewRecord {
		return withTraceContext(this.#connection.tracing, this.name, record);
	}
}
