import type { Connection } from './connection.js';
import { required } from './ndjson.js';
import { topicPath, withQuery } from './paths.js';
import type { CallOptions } from './request.js';

/** Where an EventSource starts, and how long its URL is valid. */
export interface EventSourceOptions extends CallOptions {
	/** `start`, `end`, a time, a duration ago, a cursor, or the `lastEventId` of an earlier EventSource. Default: `start`. */
	from?: string | Date;
	/** How long the URL is valid, at most `1h`. The stream ends then. Default: `10m`. */
	ttl?: string;
}

/** Creates a read token for one topic and returns the URL of the topic's event stream with that token. */
export async function eventSourceUrl(connection: Connection, topic: string, { from, ttl, signal }: EventSourceOptions): Promise<string> {
	const token = await connection.call(
		{ method: 'POST', path: '/v1/read-tokens', body: JSON.stringify({ topics: [topic], ttl }), signal },
		(reply) => required((JSON.parse(reply.text) as { token?: string }).token),
	);
	// A broker without authentication returns an empty token.
	const query = { from: from instanceof Date ? from.toISOString() : from, access_token: token === '' ? undefined : token };
	return connection.address + withQuery(`${topicPath(topic)}/records`, query);
}
