// Every client reads a compacted partition, which lacks records at its start, inside and between its batches, and at its end.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { CODECS, franz, kafkaGo, kcat, libraries } from './clients.js';
import { Cluster } from './cluster.js';
import { until } from './process.js';
import * as rsyslog from './rsyslog.js';

/** These clients commit the offset after the last record that they have returned, and not their position. */
const COMMIT_RECORDS = ['franz-go', 'sarama', 'kafka-go', 'kafkajs'];
const clients = [...libraries, kafkaGo, kcat];
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

/** Creates and compacts a topic. It returns the survivors in the format of consume, and the number of offsets after the last. */
async function createCompacted(topic, codecs) {
	const gone = (length) => Array.from({ length }, (_, i) => `gone|${'x'.repeat(50)}${i}`);
	await cluster.createTopic(topic, 1);
	for (const codec of codecs) {
		await franz.produce(cluster.brokers, topic, codec, gone(5000));
		await franz.produce(cluster.brokers, topic, codec, [...gone(3), `${codec}-a|1 ${codec}`, ...gone(200), `${codec}-b|2 ${codec}`, ...gone(500)]);
	}
	await cluster.quire(['produce', topic, '--format', 'jsonl'], [JSON.stringify({ key: 'gone', deleted: true })]);
	const written = await kcat.read(cluster.brokers, topic);
	const survivors = written.filter((line) => !line.includes('|gone|'));
	assert.equal(survivors.length, 2 * codecs.length);
	await cluster.quire(['topic', 'set', topic, 'compact=true', 'compact-within=1s', 'tombstone-age=1s']);
	// kcat exits only when it has reached the end.
	await until('the compaction', async () => isDeepStrictEqual(await kcat.read(cluster.brokers, topic), survivors));
	return { survivors, end: written.length, trailing: written.length - 1 - written.indexOf(survivors.at(-1)) };
}

/** Returns a group's lag, once it has committed an offset. */
async function lagOf(topic, group) {
	const readers = await cluster.json(['readers', topic]);
	return readers.find((reader) => reader.name === group && !reader.uncommitted_partitions)?.lag_records;
}

for (const codecs of new Set(clients.map((client) => client.codecs))) {
	const readers = clients.filter((client) => client.codecs === codecs);
	test(`removed offsets among batches with ${codecs}`, async (t) => {
		const topic = `compacted-${codecs.length}`;
		const { survivors, end, trailing } = await createCompacted(topic, codecs);
		const expected = [...survivors, `0|${end}|next|value|codec=none`];
		const results = readers.map((client) => client.consume(cluster.brokers, topic, client.name, expected.length).catch((error) => error));
		for (const { name } of readers) {
			const lag = COMMIT_RECORDS.includes(name) ? trailing : 0;
			await t.test(`${name} reaches a lag of ${lag}`, () => until(`${name} to commit`, async () => (await lagOf(topic, name)) === lag));
		}
		await franz.produce(cluster.brokers, topic, 'none', ['next|value']);
		for (const [i, { name }] of readers.entries()) {
			await t.test(`${name} gets the survivors and the next record at their offsets`, async () => {
				assert.deepEqual(await results[i], expected);
				await until(`${name} to have no lag`, async () => (await lagOf(topic, name)) === 0);
			});
		}
		if (codecs === CODECS) {
			const values = await rsyslog.collect(cluster.brokers, topic, 'rsyslog', expected.length);
			assert.deepEqual(values.sort(), expected.map((line) => line.split('|')[3]).sort());
		}
	});
}
