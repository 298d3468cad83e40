import { parseDuration } from './time.js';

/**
 * Returns a function that yields the `from` parameter for each attempt at a reader's first request.
 *
 * The broker resolves `end` and durations such as `90m` when the request arrives. Sending them unchanged in a retry would
 * skip the records that were appended in the meantime, so a retry reaches further back by the time that has passed. That
 * uses only the client's elapsed time and works even if its clock is wrong.
 */
export function anchorStart(from: string | Date): () => string {
	if (typeof from !== 'string') {
		const time = from.toISOString();
		return () => time;
	}
	const ago = from === 'end' ? 0 : parseDuration(from);
	let firstAttempt: number | undefined;
	return () => {
		if (ago === undefined || firstAttempt === undefined) {
			firstAttempt = performance.now();
			return from;
		}
		return `${ago + Math.floor(performance.now() - firstAttempt)}ms`;
	};
}
