// Unmodified Kafka clients against a cluster of three brokers.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { CODECS, kcat, libraries } from './clients.js';
import { Cluster } from './cluster.js';
import { SteadyProducer } from './producer.js';
import { assertDense, content, grouped, records } from './records.js';
import * as rsyslog from './rsyslog.js';

const PARTITIONS = 6;
const RESUME_TARGET_SECONDS = 5;
const clients = [...libraries, kcat];
// As with Kafka, a consumer needs the codecs of the producers.
const withAllCodecs = clients.filter((client) => client.codecs.length === CODECS.length);
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

/** Has every writer append to the topic with each of its codecs, and returns the records as KEY|VALUE|HEADERS. */
async function writeWithAll(t, topic, round, codecsOf) {
	const written = [];
	for (const client of clients) {
		await t.test(`${client.name} produces: ${codecsOf(client.codecs)}`, async () => {
			for (const codec of codecsOf(client.codecs)) {
				const batch = records(`${round}-${client.name}-${codec}`);
				await client.produce(cluster.brokers, topic, codec, batch);
				written.push(...batch.map((line) => `${line}|codec=${codec}`));
			}
		});
	}
	await t.test(`rsyslog produces: ${codecsOf(CODECS)}`, async () => {
		for (const codec of codecsOf(CODECS)) {
			const batch = records(`${round}-rsyslog-${codec}`);
			const total = (await cluster.records(topic)).length + batch.length;
			await rsyslog.ship(cluster.brokers, topic, codec, batch, async () => (await cluster.records(topic)).length >= total);
			written.push(...batch.map((line) => `${line}|`));
		}
	});
	const native = records(`${round}-quire`);
	const objects = native.map((line) => line.split('|')).map(([key, value]) => JSON.stringify({ key, value }));
	await cluster.quire(['produce', topic, '--format', 'jsonl'], objects);
	return [...written, ...native.map((line) => `${line}|`)];
}

/** Checks that each client's group reads exactly these records, in order per key, from the offsets in `start`. */
async function readWithAll(t, topic, expected, start, readers = clients) {
	let first;
	for (const client of readers) {
		await t.test(`${client.name} consumes ${expected.length} records`, async () => {
			const consumed = await client.consume(cluster.brokers, topic, client.name, expected.length);
			assert.deepEqual(grouped(consumed.map(content)), grouped(expected));
			assertDense(consumed, [...start]);
			first ??= consumed;
			assert.deepEqual(grouped(consumed), grouped(first), 'the clients disagree on partitions or offsets');
		});
	}
	await t.test(`rsyslog consumes ${expected.length} records`, async () => {
		const values = await rsyslog.collect(cluster.brokers, topic, 'rsyslog', expected.length);
		assert.deepEqual(values.sort(), expected.map((line) => line.split('|')[1]).sort());
	});
	return start.map((offset, partition) => offset + (grouped(first)[partition]?.length ?? 0));
}

test('every client reads what every client writes, and resumes at its committed offsets', async (t) => {
	const topic = 'shared';
	await cluster.createTopic(topic, PARTITIONS);
	const first = await writeWithAll(t, topic, 'first', (codecs) => codecs);
	const committed = await readWithAll(t, topic, first, Array(PARTITIONS).fill(0), withAllCodecs);
	const second = await writeWithAll(t, topic, 'second', () => ['none']);
	await readWithAll(t, topic, second, committed, withAllCodecs);
	await t.test('quire consume reads the same records', async () => {
		assert.deepEqual(grouped(await cluster.records(topic)), grouped([...first, ...second]));
	});
});

test('a client that has only gzip reads every codec from a topic with compression.type=gzip', async (t) => {
	const topic = 'recompressed';
	await cluster.createTopic(topic, PARTITIONS);
	await cluster.quire(['topic', 'set', topic, 'kafka-configs=compression.type=gzip']);
	const readers = clients.filter((client) => !withAllCodecs.includes(client));
	let start = Array(PARTITIONS).fill(0);
	for (const codecs of [CODECS, ['none']]) {
		const written = [];
		for (const codec of codecs) {
			const batch = records(`${codecs.length}-${codec}`);
			await kcat.produce(cluster.brokers, topic, codec, batch);
			written.push(...batch.map((line) => `${line}|codec=${codec}`));
		}
		start = await readWithAll(t, topic, written, start, readers);
	}
});

test('producers resume after a leader is killed, and no acknowledged record is lost', async (t) => {
	const topic = 'failover';
	await cluster.createTopic(topic, PARTITIONS);
	const producers = libraries.map((library) => new SteadyProducer(t, library, cluster.brokers, topic));
	await Promise.all(producers.map((producer) => producer.progress()));
	for (const producer of producers) producer.longestPause = 0;
	const led = await cluster.killLeader(topic);
	assert.ok(led > 0, 'the killed node led no partition');
	t.diagnostic(`killed the leader of ${led} of ${PARTITIONS} partitions`);
	await Promise.all(producers.map((producer) => producer.progress()));
	await Promise.all(producers.map((producer) => producer.stop()));

	const stored = await cluster.records(topic);
	for (const { library, acknowledged, failed, errors, longestPause } of producers) {
		const verdict = `${longestPause <= RESUME_TARGET_SECONDS ? 'within' : 'ABOVE'} the target of ${RESUME_TARGET_SECONDS} s`;
		t.diagnostic(`${library.name} resumed after ${longestPause.toFixed(1)} s, ${verdict}; ${failed.length} sends failed ${[...errors]}`);
		await t.test(`${library.name} lost nothing`, () => {
			// A send that failed may have been stored, and a retry without idempotence may have been stored twice.
			const own = stored.filter((line) => line.startsWith(`${library.name}-`) && !failed.includes(line));
			assert.deepEqual(grouped(library.idempotent ? own : new Set(own)), grouped(acknowledged));
		});
	}
	await readWithAll(t, topic, stored, Array(PARTITIONS).fill(0));
});
