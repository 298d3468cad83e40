import { type Bytes, fromWire, toText } from './bytes.js';
import { type Logger, warn } from './log.js';
import { type Line, optionalDate } from './ndjson.js';
import { messageIdHeader } from './write.js';

/** A span of records that a reader missed, for example because retention deleted them. */
export interface Gap {
	reason: string;
	/** The number of missed records, or null if it is not known. */
	records: number | null;
}

/** Passes a gap to the caller's handler, or logs a warning if there is none. */
export function reportGap(line: Line, onGap: ((gap: Gap) => void) | undefined, logger: Logger): void {
	const gap = { reason: line.reason ?? '', records: line.records ?? null };
	if (onGap) {
		onGap(gap);
	} else {
		warn(logger, `${gap.records ?? 'some'} records are missing: ${gap.reason}`);
	}
}

/** A record that was read from a topic. */
export class QuireRecord {
	readonly #line: Line;

	constructor(line: Line) {
		this.#line = line;
	}

	/** The key, or null if the record has none. */
	get key(): Bytes | null {
		const key = this.#line.key ?? null;
		return key === null ? null : fromWire(key);
	}

	/** The value: a string if it is valid UTF-8, and an array otherwise. */
	get value(): Bytes {
		return fromWire(this.#line.value ?? '');
	}

	/** The value decoded as UTF-8. */
	get text(): string {
		return toText(this.value);
	}

	/** Parses the value as JSON. The type is not checked. */
	// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters
	json<T>(): T {
		return JSON.parse(this.text) as T;
	}

	/**
	 * The headers. If a name repeats, the last value wins.
	 *
	 * `quire-message-id` can be read by name but is not enumerable. Copying these headers to new records therefore does
	 * not copy the message ID, which would make the broker drop those records as duplicates. The same holds for the
	 * `quire-original-` headers of a redriven record.
	 */
	get headers(): Record<string, Bytes> {
		const headers: Record<string, Bytes> = {};
		for (const [name, values] of Object.entries(this.#line.headers ?? {})) {
			const value = fromWire([values].flat().at(-1) ?? '');
			const enumerable = name !== messageIdHeader && !name.startsWith('quire-original-');
			Object.defineProperty(headers, name, { value, enumerable, writable: true, configurable: true });
		}
		return headers;
	}

	/** The event time that the producer set. */
	get time(): Date {
		return new Date(this.#line.time ?? 0);
	}

	/** The time at which the broker appended the record. */
	get appendTime(): Date {
		return new Date(this.#line.append_time ?? 0);
	}

	/** An ID that stays the same when the record is delivered again. It is empty outside groups and queues. */
	get id(): string {
		return this.#line.record_id ?? this.#line.id ?? '';
	}

	/** For a redriven dead letter, the `id` of the record that it repeats. Prefer it to `id` for deduplication. */
	get originalId(): string | undefined {
		const id = this.headers['quire-original-id'];
		return id === undefined ? undefined : toText(id);
	}

	/** The key's version after this record, for `ifVersion`. It is set only when reading a single key. */
	get version(): string | undefined {
		return this.#line.version;
	}

	/** Whether the record deletes its key from a cache. */
	get deleted(): boolean {
		return this.#line.deleted ?? false;
	}

	/** In a counter topic: the number that this record added. */
	get delta(): bigint | undefined {
		return this.#line.delta === undefined ? undefined : BigInt(this.#line.delta);
	}

	/** In a counter topic: the key's sum after this record. */
	get sum(): bigint | undefined {
		return this.#line.sum === undefined ? undefined : BigInt(this.#line.sum);
	}

	/** The time at which the value expires from a cache. */
	get expires(): Date | undefined {
		return optionalDate(this.#line.expires);
	}
}
