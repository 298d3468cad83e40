// Unmodified Kafka clients against a cluster of three brokers.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { CODECS, kcat, libraries } from './clients.js';
import { Cluster } from './cluster.js';
import { until } from './process.js';
import * as rsyslog from './rsyslog.js';

const PARTITIONS = 6;
const RESUME_TARGET_SECONDS = 5;
const clients = [...libraries, kcat];
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

const createTopic = (topic) => cluster.quire(['topic', 'create', topic, '--partitions', `${PARTITIONS}`]);

/** Returns a writer's record number i as KEY|VALUE. Keys repeat, and values are unique and compressible. */
const record = (writer, i) => `${writer}-${i % 40}|${writer} ${i} żółć ${'abc'.repeat(i % 100)}.`;
const records = (writer) => Array.from({ length: 200 }, (_, i) => record(writer, i));

/** Removes the partition and the offset from a consumed record. */
const content = (line) => line.split('|').slice(2).join('|');

/** Groups lines by their first field, in order: records by key, or consumed records by partition. */
function grouped(lines) {
	const groups = {};
	for (const line of lines) (groups[line.split('|')[0]] ??= []).push(line);
	return groups;
}

/** Checks that the offsets of each partition continue from `next` without a gap, and advances `next`. */
function assertDense(consumed, next) {
	for (const line of consumed) {
		const [partition, offset] = line.split('|').map(Number);
		assert.equal(offset, next[partition]++, line);
	}
}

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
async function readWithAll(t, topic, expected, start) {
	let first;
	for (const client of clients) {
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
	await createTopic(topic);
	const first = await writeWithAll(t, topic, 'first', (codecs) => codecs);
	const committed = await readWithAll(t, topic, first, Array(PARTITIONS).fill(0));
	const second = await writeWithAll(t, topic, 'second', () => ['none']);
	await readWithAll(t, topic, second, committed);
	await t.test('quire consume reads the same records', async () => {
		assert.deepEqual(grouped(await cluster.records(topic)), grouped([...first, ...second]));
	});
});

/** SteadyProducer sends one record at a time with a library. After an error it continues with the next record. */
class SteadyProducer {
	acknowledged = [];
	failed = [];
	errors = new Set();
	/** The longest time between two acknowledgements, in seconds. */
	longestPause = 0;
	#process;
	#stopping = false;
	#finished;

	constructor(library, topic) {
		this.library = library;
		const [program, ...args] = library.driver;
		this.#process = spawn(program, [...args, 'each', cluster.brokers, topic, 'none'], { stdio: ['pipe', 'pipe', 'ignore'] });
		this.#finished = this.#run();
	}

	async #run() {
		const results = createInterface({ input: this.#process.stdout })[Symbol.asyncIterator]();
		let last;
		for (let i = 0; !this.#stopping; i++) {
			const line = record(this.library.name, i);
			this.#process.stdin.write(`${line}\n`);
			const { value: result, done } = await results.next();
			if (done) return;
			if (result === 'ok') {
				const now = performance.now() / 1000;
				this.longestPause = Math.max(this.longestPause, now - (last ?? now));
				last = now;
				this.acknowledged.push(`${line}|codec=none`);
			} else {
				this.failed.push(`${line}|codec=none`);
				this.errors.add(result);
			}
			await setTimeout(20);
		}
	}

	/** Waits until two more records of each key, in a row, are acknowledged. */
	async progress() {
		let from, failures;
		await until(`${this.library.name} to produce`, () => {
			if (failures !== this.failed.length) [from, failures] = [this.acknowledged.length, this.failed.length];
			return this.acknowledged.length >= from + 80;
		});
	}

	async stop() {
		this.#stopping = true;
		await this.#finished;
	}

	kill() {
		this.#process.kill('SIGKILL');
	}
}

test('producers resume after a leader is killed, and no acknowledged record is lost', async (t) => {
	const topic = 'failover';
	await createTopic(topic);
	const producers = libraries.map((library) => new SteadyProducer(library, topic));
	t.after(() => producers.forEach((producer) => producer.kill()));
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
