import type { Connection } from './connection.js';
import { notSupported, QuireError } from './errors.js';
import { anonymousIdentity, type UploadIdentity } from './identity.js';
import { type Line, parseLine } from './ndjson.js';
import { type Query, topicPath, withQuery } from './paths.js';

/** The result of enqueueing a job. */
export interface Enqueued {
	/** Identifies the job in every queue. For a duplicate it is the ID of the first job, or '' if that has been removed. */
	id: string;
	/**
	 * Whether a job with this `messageId` was already stored, so that nothing was added. If a response was lost, the
	 * client's own first try may have stored it.
	 */
	duplicate: boolean;
}

/** Appends encoded lines in one request, and returns the response. Its retries have the same identity and are deduplicated. */
export async function upload(connection: Connection, topic: string, identity: UploadIdentity, lines: string[], signal?: AbortSignal, query: Query = {}): Promise<Line> {
	const headers = { 'Content-Type': 'application/x-ndjson', ...identity(lines.length) };
	const path = withQuery(`${topicPath(topic)}/records`, query);
	return connection.call({ method: 'POST', path, headers, body: lines.join(''), write: 'idempotent', topic, signal }, (reply) => {
		const response = parseLine(reply.text);
		if (response.records !== lines.length) {
			throw new SyntaxError('the response does not acknowledge all records');
		}
		// Below feature level 10, the broker reports only whether all records were duplicates.
		return { duplicate: reply.headers.has('Quire-Repeated') ? lines.map(() => true) : [], ...response };
	});
}

/** Appends one encoded line, and returns the record's ID and whether it was deduplicated. */
export async function uploadForId(connection: Connection, topic: string, line: string, signal?: AbortSignal): Promise<Enqueued> {
	const response = await upload(connection, topic, anonymousIdentity, [line], signal, { ids: 'true' });
	const id = response.ids?.[0];
	if (id === undefined) {
		// Release 7867cce ignores the parameter.
		const { code, detail, hint } = notSupported('record IDs for appends');
		throw new QuireError(code, `the record was appended, but ${detail}`, hint, false, true, 1);
	}
	return { id, duplicate: response.duplicate?.[0] ?? false };
}
