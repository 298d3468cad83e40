// The administration of topics and groups with the admin clients of Java and librdkafka.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { confluent, java, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { Members } from './members.js';
import { Process } from './process.js';
import { records } from './records.js';

const TOPIC_ALREADY_EXISTS = 'error 36';
const INVALID_PARTITIONS = 'error 37';
const INVALID_CONFIG = 'error 40';
const NON_EMPTY_GROUP = 'error 68';
const GROUP_ID_NOT_FOUND = 'error 69';

const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

for (const library of [java, confluent]) {
	test(`${library.name} administers a topic and a group`, async (t) => {
		const topic = library.name;
		const admin = new Process(t, [...library.driver, 'admin', cluster.brokers, topic]);
		const expect = async (request, response) => assert.equal(await admin.ask(request), `${response}`, request);
		// As in Kafka, the other brokers learn of a change to a topic a moment after it is acknowledged.
		const eventually = (request, response) => admin.until(`${request} to return ${response}`, async () => (await admin.ask(request)) === response);

		await expect('brokers', 3);
		await expect('create-topic 3 no.such.config 1', INVALID_CONFIG);
		await expect('create-topic 3 retention.ms 3600000', 'ok');
		await expect('create-topic 3 retention.ms 3600000', TOPIC_ALREADY_EXISTS);
		await eventually('list-topics', topic);
		await eventually('describe-topic', '0,1,2');
		await eventually('get-config retention.ms', '3600000');
		await expect('set-config retention.ms 7200000', 'ok');
		await eventually('get-config retention.ms', '7200000');
		await expect('add-partitions 2', INVALID_PARTITIONS);

		await kcat.produce(cluster.brokers, topic, 'none', records(topic));
		const firstPartition = async () => (await kcat.read(cluster.brokers, topic)).filter((line) => line.startsWith('0|'));
		const written = await firstPartition();
		await expect('offset latest', written.length);
		await expect('delete-records 4', 'ok');
		await expect('offset earliest', 4);
		assert.deepEqual(await firstPartition(), written.slice(4));

		const members = new Members(t, confluent, cluster.brokers, topic);
		const member = members.start('only', 'billing', 'eager');
		await members.until('the member to read all records', () => member.records.length === records(topic).length - 4);
		await expect('list-groups', 'billing');
		await expect('describe-group billing', 'STABLE:3');
		await expect('delete-group billing', NON_EMPTY_GROUP);
		await members.stop(member);
		await eventually('describe-group billing', 'EMPTY:');
		await expect('committed billing', written.length);
		await expect('commit billing 10', 'ok');
		assert.deepEqual(await confluent.consume(cluster.brokers, topic, 'billing', written.length - 10), written.slice(10));
		await eventually('delete-group billing', 'ok');
		await expect('delete-group billing', GROUP_ID_NOT_FOUND);
		await expect('list-groups', '');

		await expect('add-partitions 5', 'ok');
		await eventually('describe-topic', '0,1,2,3,4');
		assert.deepEqual(await firstPartition(), written.slice(4));

		await expect('delete-topic', 'ok');
		await eventually('list-topics', '');
		await admin.stop();
	});
}
