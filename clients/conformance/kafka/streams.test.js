// Kafka Streams, at least once and exactly once.
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { franz, jvm, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { lines, Process, run, until } from './process.js';
import { SteadyProducer } from './producer.js';
import { CommittedReaders } from './readers.js';

const cluster = new Cluster();
const dir = await mkdtemp(join(tmpdir(), 'quire-streams-'));

before(() => cluster.start());
after(() => Promise.all([rm(dir, { recursive: true }), cluster.remove()]));

/** Starts java/WordCount.java with an empty state directory. It counts the topic NAME-lines into NAME-counts. */
async function startWordCount(t, name, instance, ...settings) {
	const state = await mkdtemp(join(dir, 'state-'));
	return new Process(t, [...jvm('WordCount'), cluster.brokers, name, `${name}-lines`, `${name}-counts`, state, instance, ...settings]);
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

			const streams = await startWordCount(t, 'words', 'only');
			await streams.until('the counts', async () => isDeepStrictEqual(await latestCounts('words-counts'), expected));
			await streams.until('the repartition topic to be purged', async () => (await kcat.read(cluster.brokers, 'words-counts-repartition')).length === 0);
			await streams.stop();
			assert.deepEqual(await latestCounts('words-counts'), expected);
		});
	}
});

// Without a cache, Streams emits every count. The other settings only shorten the test.
const EXACTLY_ONCE = ['processing.guarantee=exactly_once_v2', 'statestore.cache.max.bytes=0', 'session.timeout.ms=10000', 'heartbeat.interval.ms=1000'];

/** Returns WORD|COUNT for each word of the records' values, as if they were counted one after another. */
function runningCounts(records) {
	const counts = {};
	return records.flatMap((line) => line.split('|')[1].split(' ')).map((word) => `${word}|${(counts[word] = (counts[word] ?? 0) + 1)}`);
}

test('three instances with exactly_once_v2 emit each count once while instances and brokers die', async (t) => {
	await createTopics('exact');
	const start = (instance) => startWordCount(t, 'exact', instance, ...EXACTLY_ONCE);
	const instances = await Promise.all(['a', 'b', 'c'].map(start));
	const producer = new SteadyProducer(t, franz, cluster.brokers, 'exact-lines');
	const readers = new CommittedReaders(t, cluster, 'exact-counts');
	async function progress() {
		await producer.progress();
		const expected = runningCounts(producer.acknowledged);
		await Promise.all(instances.map((instance) => instance.until('the counts', () => readers.have(expected))));
	}
	await progress();

	await t.test('an instance is killed, and returns without its state', async () => {
		await instances.pop().kill();
		await progress();
		instances.push(await start('c'));
		await progress();
	});
	for (const [i, address] of cluster.brokers.split(',').entries()) {
		await t.test(`broker ${i + 1} is killed`, () => cluster.whileKilled(address, progress));
	}
	await t.test('an instance is paused until the others have taken over', async () => {
		instances[0].signal('SIGSTOP');
		await progress();
		instances[0].signal('SIGCONT');
		await progress();
	});

	await producer.stop();
	const expected = runningCounts(await cluster.records('exact-lines'));
	await until('the last counts', () => readers.have(expected));
	await Promise.all(instances.map((instance) => instance.stop()));
	await readers.assertExactly(expected);
	t.diagnostic(`${expected.length} counts, and ${(await kcat.readUncommitted(cluster.brokers, 'exact-counts')).length - expected.length} aborted ones`);
});
