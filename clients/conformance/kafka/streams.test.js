// Kafka Streams, and the transactions that its exactly-once mode needs.
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { confluent, java, jvm, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { lines, Process, run, until } from './process.js';

/** Clients retry a transactional request for at least 60 s, so a failure within this time is not a timeout. */
const AT_ONCE_MS = 30_000;

const cluster = new Cluster();
const dir = await mkdtemp(join(tmpdir(), 'quire-streams-'));

before(() => cluster.start());
after(() => Promise.all([rm(dir, { recursive: true }), cluster.remove()]));

/** Starts java/WordCount.java with an empty state directory. It counts the topic NAME-lines into NAME-counts. */
async function startWordCount(t, name, guarantee) {
	const state = await mkdtemp(join(dir, 'state-'));
	return new Process(t, [...jvm('WordCount'), cluster.brokers, name, `${name}-lines`, `${name}-counts`, state, guarantee]);
}

const createTopics = (name) => Promise.all([cluster.createTopic(`${name}-lines`, 3), cluster.createTopic(`${name}-counts`, 2)]);

/** Returns the last count of each word. */
async function latestCounts(topic) {
	const fields = (await kcat.read(cluster.brokers, topic)).map((line) => line.split('|'));
	return Object.fromEntries(fields.map(([, , word, count]) => [word, Number(count)]));
}

/** Deletes some words, whose tombstones then end the partitions, and waits until the changelog has only one record for each other word. */
async function compactChangelog(topic, counts) {
	const keys = async () => lines((await run(['kcat', '-b', cluster.brokers, '-C', '-e', '-t', topic, '-f', '%k\\n'])).stdout).sort();
	assert.ok((await keys()).length >= 2 * Object.keys(counts).length, 'the changelog has nothing to compact');
	const deleted = Object.keys(counts).filter((word) => word.startsWith('b'));
	await run(['kcat', '-b', cluster.brokers, '-P', '-t', topic, '-K|', '-Z', '-X', 'partitioner=murmur2'], deleted.map((word) => `${word}|`));
	for (const word of deleted) delete counts[word];
	await cluster.quire(['topic', 'set', topic, 'compact-within=1s', 'tombstone-age=1s']);
	await until('the compaction', async () => isDeepStrictEqual(await keys(), Object.keys(counts).sort()));
}

test('Streams counts words, and restores its store from the compacted changelog', async (t) => {
	await createTopics('words');
	const expected = {};
	for (const round of ['a first run', 'a second run, with an empty state directory', 'a third run, after a compaction']) {
		await t.test(round, async (t) => {
			if (round.includes('compaction')) await compactChangelog('words-counts-changelog', expected);
			const sentences = Array.from({ length: 1000 }, (_, i) => [`a${i % 7}`, `b${(i * i) % 31}`, `c${i % 100}`]);
			for (const word of sentences.flat()) expected[word] = (expected[word] ?? 0) + 1;
			await kcat.produce(cluster.brokers, 'words-lines', 'none', sentences.map((words, i) => `${i}|${words.join(' ')}`));

			const streams = await startWordCount(t, 'words', 'at_least_once');
			await streams.until('the counts', async () => isDeepStrictEqual(await latestCounts('words-counts'), expected));
			await streams.until('the repartition topic to be purged', async () => (await kcat.read(cluster.brokers, 'words-counts-repartition')).length === 0);
			await streams.stop();
			assert.deepEqual(await latestCounts('words-counts'), expected);
		});
	}
});

test('Streams with exactly_once_v2 fails at once', { timeout: AT_ONCE_MS }, async (t) => {
	await createTopics('exact');
	await kcat.produce(cluster.brokers, 'exact-lines', 'none', ['1|one word']);
	const { status, log } = await (await startWordCount(t, 'exact', 'exactly_once_v2')).exit();
	assert.equal(status, 1, log);
	assert.match(log, /TransactionalIdAuthorizationException/);
	assert.deepEqual(await cluster.records('exact-counts'), []);
});

for (const [library, error] of [
	[java, /TransactionalIdAuthorizationException/],
	[confluent, /TRANSACTIONAL_ID_AUTHORIZATION_FAILED/],
]) {
	test(`a transactional producer of ${library.name} fails at once`, { timeout: AT_ONCE_MS }, async () => {
		await cluster.createTopic(library.name, 1);
		await assert.rejects(run([...library.driver, 'transact', cluster.brokers, library.name, 'commit'], ['k|v']), error);
		assert.deepEqual(await cluster.records(library.name), []);
	});
}
