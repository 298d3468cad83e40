import type { Line } from './ndjson.js';
import { QuireRecord } from './records.js';

/** A job that was rejected or has used up its attempts. */
export interface DeadLetter {
	/** Identifies the dead letter in `Queue.redrive` and `Queue.discard`. */
	id: string;
	attempts: number;
	/** The reason of the last `nack` or `reject`. */
	reason: string;
	died: Date;
	record: QuireRecord;
}

/** Converts a line of the dead-letter listing. */
export function decodeDeadLetter(line: Line): DeadLetter {
	return { id: line.id ?? '', attempts: line.attempts ?? 0, reason: line.reason ?? '', died: new Date(line.died ?? 0), record: new QuireRecord(line) };
}
