import type { Connection } from './connection.js';
import { parseLine } from './ndjson.js';
import { topicPath } from './paths.js';
import { randomId } from './write.js';

/** Appends encoded lines in one request. The request has a fresh Idempotency-Key, so its retries are deduplicated. */
export async function upload(connection: Connection, topic: string, lines: string[], signal?: AbortSignal): Promise<void> {
	const headers = { 'Content-Type': 'application/x-ndjson', 'Idempotency-Key': randomId() };
	const path = `${topicPath(topic)}/records`;
	await connection.call({ method: 'POST', path, headers, body: lines.join(''), write: 'idempotent', topic, signal }, (reply) => {
		if (parseLine(reply.text).records !== lines.length) {
			throw new SyntaxError('the response does not acknowledge all records');
		}
	});
}
