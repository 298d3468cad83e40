import { encodeHeaderId, randomId } from './write.js';

/** Returns the headers that identify the next upload, so that the broker deduplicates its retries. */
export type UploadIdentity = (records: number) => Record<string, string>;

/** Gives each upload a fresh key. Unlike a producer name, a key does not occupy a producer slot for a week. */
export const anonymousIdentity: UploadIdentity = () => ({ 'Idempotency-Key': randomId() });

const epochsPerMillisecond = 1_000_000;

let lastEpoch = 0n;

/**
 * Starts a new epoch of a named producer and numbers its records.
 *
 * The epoch is the current time, so that a later producer fences an earlier one. Its low digits are random, because two
 * producers with the same epoch would have their records taken for each other's duplicates.
 */
export function namedIdentity(name: string): UploadIdentity {
	const id = encodeHeaderId('a producer name', name);
	const now = BigInt(Date.now()) * BigInt(epochsPerMillisecond) + BigInt(Math.floor(Math.random() * epochsPerMillisecond));
	lastEpoch = now > lastEpoch ? now : lastEpoch + 1n;
	const epoch = lastEpoch.toString();
	let next = 0;
	return (records) => {
		// The sequences of a failed upload are never reused, because some of its records may have been stored.
		const first = next;
		next += records;
		return { 'Producer-Id': id, 'Producer-Epoch': epoch, 'Producer-Seq': String(first) };
	};
}
