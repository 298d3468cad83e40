// The records that the tests write, and ways to compare what they read.
import assert from 'node:assert/strict';

/** Returns a writer's record number i as KEY|VALUE. Keys repeat, and values are unique and compressible. */
export const record = (writer, i) => `${writer}-${i % 40}|${writer} ${i} żółć ${'abc'.repeat(i % 100)}.`;
export const records = (writer, length = 200) => Array.from({ length }, (_, i) => record(writer, i));

/** Removes the partition and the offset from a consumed record. */
export const content = (line) => line.split('|').slice(2).join('|');

/** Groups lines by their first field, in order: records by key, or consumed records by partition. */
export function grouped(lines) {
	const groups = {};
	for (const line of lines) (groups[line.split('|')[0]] ??= []).push(line);
	return groups;
}

/** Checks that the offsets of each partition continue from `next` without a gap, and advances `next`. */
export function assertDense(consumed, next) {
	for (const line of consumed) {
		const [partition, offset] = line.split('|').map(Number);
		assert.equal(offset, next[partition]++, line);
	}
}
