import type { Connection } from './connection.js';
import type { UploadIdentity } from './identity.js';
import { parseLine } from './ndjson.js';
import { topicPath } from './paths.js';

/** Appends encoded lines in one request. Its retries have the same identity and are deduplicated. */
export async function upload(connection: Connection, topic: string, identity: UploadIdentity, lines: string[], signal?: AbortSignal): Promise<void> {
	const headers = { 'Content-Type': 'application/x-ndjson', ...identity(lines.length) };
	const path = `${topicPath(topic)}/records`;
	await connection.call({ method: 'POST', path, headers, body: lines.join(''), write: 'idempotent', topic, signal }, (reply) => {
		if (parseLine(reply.text).records !== lines.length) {
			throw new SyntaxError('the response does not acknowledge all records');
		}
	});
}
