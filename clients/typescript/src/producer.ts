import type { Connection } from './connection.js';
import { QuireError, withOutcome } from './errors.js';
import { anonymousIdentity, namedIdentity, type UploadIdentity } from './identity.js';
import { encodeLine, type NewRecord } from './newrecord.js';
import { withTraceContext } from './tracing.js';
import { upload } from './upload.js';

// Sizes count the characters of encoded lines.
const maxUploadSize = 512 << 10;
const maxUploadRecords = 10_000;
const maxQueuedSize = 64 << 20;

/** After a rejected record, uploads restart at one record and grow by this factor with each success. */
const uploadGrowth = 8;

/** The options of a producer. */
export interface ProducerOptions {
	/**
	 * Of all producers of a topic with this name, only the newest can write. Once it has written, the older ones fail with
	 * `producer_fenced`. The clocks of the clients decide which one is the newest.
	 */
	name?: string;
}

interface PendingRecord {
	line: string;
	resolve: () => void;
	reject: (error: unknown) => void;
}

/**
 * Producer appends records in order and in batches, with one upload in flight. Retries are deduplicated.
 *
 * A record that the broker rejects for its own content, such as its size, fails alone. Any other failure also fails
 * all records that are queued behind it, so that none of them overtakes a record that the caller may append again.
 */
export class Producer {
	readonly #connection: Connection;
	readonly #topic: string;
	readonly #identity: UploadIdentity;
	#queue: PendingRecord[] = [];
	#queuedSize = 0;
	#uploadRecords = maxUploadRecords;
	#sending: Promise<void> | undefined;
	/** Stays set until an upload completes, so that a small record does not overtake a larger one that did not fit. */
	#full = false;
	#closed = false;

	constructor(connection: Connection, topic: string, { name }: ProducerOptions) {
		this.#connection = connection;
		this.#topic = topic;
		this.#identity = name === undefined ? anonymousIdentity : namedIdentity(name);
	}

	/** Queues a record. The promise resolves when a majority of replicas has it on disk. */
	append(record: NewRecord): Promise<void> {
		const line = encodeLine(withTraceContext(this.#connection.tracing, this.#topic, record));
		if (this.#closed) {
			return Promise.reject(new QuireError('canceled', 'the producer is closed'));
		}
		this.#full ||= this.#queuedSize > 0 && this.#queuedSize + line.length > maxQueuedSize;
		if (this.#full) {
			return Promise.reject(new QuireError('overloaded', 'the producer has 64 MiB of records queued', 'await flush() before appending more', true));
		}
		this.#queuedSize += line.length;
		const appended = new Promise<void>((resolve, reject) => {
			this.#queue.push({ line, resolve, reject });
		});
		this.#sending ??= this.#sendAll();
		return appended;
	}

	/** Waits until every queued record has succeeded or failed. Failures are reported by the promises of `append`. */
	async flush(): Promise<void> {
		while (this.#sending) {
			await this.#sending;
		}
	}

	/** Rejects further records and flushes the queued ones. */
	async close(): Promise<void> {
		this.#closed = true;
		await this.flush();
	}

	async #sendAll(): Promise<void> {
		await Promise.resolve(); // Lets the records of the current synchronous run share the first upload.
		while (this.#queue.length > 0) {
			const lines = this.#nextLines();
			try {
				await upload(this.#connection, this.#topic, this.#identity, lines);
				this.#resolve(lines.length);
				this.#uploadRecords = Math.min(this.#uploadRecords * uploadGrowth, maxUploadRecords);
			} catch (error) {
				this.#handleFailure(error, lines.length);
			}
		}
		this.#sending = undefined;
	}

	#nextLines(): string[] {
		const lines: string[] = [];
		let size = 0;
		for (const { line } of this.#queue) {
			size += line.length;
			if (lines.length === this.#uploadRecords || (lines.length > 0 && size > maxUploadSize)) {
				break;
			}
			lines.push(line);
		}
		return lines;
	}

	#handleFailure(error: unknown, sent: number): void {
		if (!(error instanceof QuireError)) {
			this.#reject(this.#queue.length, error);
			return;
		}
		// `records` is a count, not a position: it includes any records that were stored after the failed line.
		const stored = error.records ?? 0;
		const prefix = Math.min(stored, (error.line ?? 1) - 1);
		this.#resolve(prefix);
		const ambiguous = error.unknown || stored > prefix;
		if (ambiguous || !isAboutContent(error)) {
			this.#reject(sent - prefix, withOutcome(error, ambiguous));
			const message = `the record was not sent because an earlier one failed: ${error.detail}`;
			this.#reject(this.#queue.length, new QuireError(error.code, message, error.hint, error.again));
		} else if (sent === 1) {
			this.#reject(1, error);
		} else {
			// `line` can be the start of a rejected batch, so a record is blamed only after it has failed alone.
			this.#uploadRecords = 1;
		}
	}

	#resolve(count: number): void {
		for (const record of this.#dequeue(count)) {
			record.resolve();
		}
	}

	#reject(count: number, error: unknown): void {
		for (const record of this.#dequeue(count)) {
			record.reject(error);
		}
	}

	#dequeue(count: number): PendingRecord[] {
		const records = this.#queue.splice(0, count);
		this.#queuedSize -= records.reduce((size, { line }) => size + line.length, 0);
		this.#full = false;
		return records;
	}
}

/** Reports whether an upload failed because of some of its records, so that other records can still succeed. */
function isAboutContent({ code, line }: QuireError): boolean {
	return code === 'record_too_large' || code === 'batch_too_large' || (code === 'invalid_argument' && line !== undefined);
}
