import { decodeJobErrors, type JobError } from './joberror.js';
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
	/** The last failed attempts, oldest first. It is empty below feature level 10. */
	errors: JobError[];
	record: QuireRecord;
}

/** Converts a line of the dead-letter listing. */
export function decodeDeadLetter(line: Line): DeadLetter {
	const { id = '', attempts = 0, reason = '', died = 0 } = line;
	return { id, attempts, reason, died: new Date(died), errors: decodeJobErrors(line.errors), record: new QuireRecord(line) };
}
