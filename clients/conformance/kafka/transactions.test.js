// Transactions of unmodified clients, while they and the brokers are killed and paused.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { confluent, franz, java, kafkajs, kcat, sarama } from './clients.js';
import { Cluster } from './cluster.js';
import { Worker } from './pipeline.js';
import { run, until } from './process.js';
import { SteadyProducer } from './producer.js';
import { CommittedReaders, keyAndValue } from './readers.js';
import { records } from './records.js';

const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

for (const library of [java, confluent]) {
	test(`only read_uncommitted returns the records that ${library.name} has aborted`, async (t) => {
		const topic = library.name;
		await cluster.createTopic(topic, 3);
		const readers = new CommittedReaders(t, cluster, topic);
		for (const end of ['abort', 'commit']) await run([...library.driver, 'transact', cluster.brokers, topic, end], records(end));
		await readers.assertExactly(records('commit'));
		assert.equal((await kcat.readUncommitted(cluster.brokers, topic)).length, 2 * records('commit').length);
	});
}

test('another process commits the transaction of one that has crashed, as Flink does', async (t) => {
	const topic = 'sink';
	await cluster.createTopic(topic, 3);
	const readers = new CommittedReaders(t, cluster, topic);
	const prepare = async (name) => (await run([...java.driver, 'prepare', cluster.brokers, topic], records(name))).stdout.trim().split(' ');
	const recover = (checkpoint) => run([...java.driver, 'recover', cluster.brokers, topic, ...checkpoint]);

	const abandoned = await prepare('abandoned');
	const checkpoint = await prepare('checkpointed');
	for (const address of cluster.brokers.split(',')) await cluster.whileKilled(address, () => {});
	await assert.rejects(recover(abandoned), /ProducerFencedException/);
	await readers.assertExactly([]);
	await recover(checkpoint);
	await recover(checkpoint); // a job may fail again before its next checkpoint
	await readers.assertExactly(records('checkpointed'));
});

test('five libraries consume, transform and produce exactly once', async (t) => {
	await Promise.all([cluster.createTopic('input', 4), cluster.createTopic('output', 3)]);
	const producer = new SteadyProducer(t, franz, cluster.brokers, 'input');
	const readers = new CommittedReaders(t, cluster, 'output');
	const start = ({ name, driver }, id) => new Worker(t, [...driver, 'transform', cluster.brokers, 'input', 'output', name, `${name}-${id}`]);
	// kafkajs sends no generation with its offsets (KIP-447), so only the transactional ID can fence an instance, and it runs alone.
	const pipelines = [java, confluent, franz, sarama, kafkajs].map((library) => ({
		library,
		workers: (library === kafkajs ? ['a'] : ['a', 'b']).map((id) => start(library, id)),
	}));
	const all = (action) => Promise.all(pipelines.map(action));
	const copies = ({ name }, input) => input.map((line) => `${name}:${keyAndValue(line)}`);
	const takeErrors = () => pipelines.flatMap(({ library, workers }) => workers.flatMap(({ errors }) => errors.splice(0)).map((e) => `${library.name}: ${e}`));
	async function progress() {
		await producer.progress();
		const input = [...producer.acknowledged];
		await all(({ library }) => until(`the copies of ${library.name}`, () => readers.have(copies(library, input))));
	}
	async function survive(fault, inject) {
		try {
			await inject();
			await progress();
		} finally {
			t.diagnostic([fault, ...takeErrors()].join('\n    restarted '));
		}
	}

	await t.test('without faults, no library reports an error', () => progress().finally(() => assert.deepEqual(takeErrors(), [])));
	await survive('an instance is killed during a transaction', () => all(({ workers }) => workers[0].interrupt('SIGKILL')));
	await survive('an instance is paused during a transaction, and tries to commit after another has taken over', async () => {
		await all(async ({ library, workers }) => {
			await workers[0].interrupt('SIGSTOP');
			if (library !== kafkajs) return;
			workers[0].retire();
			workers.push(start(library, 'a'));
		});
		await progress().finally(() => all(({ workers }) => workers[0].resume()));
	});
	for (const [i, address] of cluster.brokers.split(',').entries()) {
		await survive(`broker ${i + 1} is killed`, () => cluster.whileKilled(address, progress));
	}
	for (const [i, address] of cluster.brokers.split(',').entries()) {
		await survive(`broker ${i + 1} is paused`, () => cluster.pause(address));
	}

	await producer.stop();
	const input = await cluster.records('input');
	const expected = pipelines.flatMap(({ library }) => copies(library, input));
	await until('the groups to commit all offsets', async () => {
		const groups = await cluster.json(['readers', 'input']);
		return pipelines.every(({ library }) => groups.find(({ name }) => name === library.name)?.lag_records === 0);
	});
	await readers.assertExactly(expected);
	const written = await kcat.readUncommitted(cluster.brokers, 'output');
	for (const { library } of pipelines) {
		const aborted = written.filter((line) => line.includes(`|${library.name}:`)).length - input.length;
		assert.ok(aborted > 0, `no transaction of ${library.name} was aborted`);
		t.diagnostic(`${library.name} copied ${input.length} records, and ${aborted} more were aborted`);
	}
});
