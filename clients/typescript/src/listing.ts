import type { Connection } from './connection.js';
import { type Line, type Page, parsePage } from './ndjson.js';
import { type Query, withQuery } from './paths.js';

/** Yields the lines of all pages of a listing. */
export async function* listAll(connection: Connection, path: string, query: Query, signal: AbortSignal | undefined): AsyncGenerator<Line> {
	let from: string | undefined;
	do {
		const page: Page = await connection.call({ path: withQuery(path, { ...query, from }), signal }, parsePage);
		for (const line of page.lines) {
			signal?.throwIfAborted();
			yield line;
		}
		from = page.cursor;
	} while (from !== undefined);
}
