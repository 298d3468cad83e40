import { checkRecord, type NewRecord } from './newrecord.js';
import type { QuireRecord } from './records.js';

/** Propagates trace context in record headers. `@quirelog/client/otel` implements it for OpenTelemetry. */
export interface Tracing {
	/** Returns the headers, `traceparent` and `tracestate`, for a record that is appended in the current context. */
	inject(topic: string): Record<string, string>;
	/** Runs the work on a record that was read, and returns its result. */
	process<T>(topic: string, record: QuireRecord, work: () => T | Promise<T>): Promise<T>;
}

const tracedRecords = new WeakSet<QuireRecord>();

/** Runs the work on a record in a span, unless it is already in one because both the client and a middleware trace it. */
export async function traceWork<T>(tracing: Tracing | undefined, topic: string, record: QuireRecord, work: () => T | Promise<T>): Promise<T> {
	if (tracing === undefined || tracedRecords.has(record)) {
		return work();
	}
	tracedRecords.add(record);
	return tracing.process(topic, record, work);
}

/** Returns the record with the current trace context, unless it has its own. */
export function withTraceContext(tracing: Tracing | undefined, topic: string, record: NewRecord): NewRecord {
	if (tracing === undefined) {
		return record;
	}
	checkRecord(record);
	if (record.headers?.traceparent !== undefined) {
		return record;
	}
	// The fields are named because a spread would miss the getters of a QuireRecord.
	const { key, value, headers, time, messageId, delay } = record;
	return { key, value, time, messageId, delay, headers: { ...headers, ...tracing.inject(topic) } } as NewRecord;
}
