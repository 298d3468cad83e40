// quire import kafka, from an Apache Kafka broker into a cluster of three brokers.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { startApacheKafka } from './apache.js';
import { CODECS, confluent, java, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { Process, run } from './process.js';
import { SteadyProducer } from './producer.js';
import { content, grouped, records } from './records.js';

const TOPIC = 'orders';
const PARTITIONS = 3;
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

/** Returns an imported record as a consumer of the source reads it: at its old offset, and without the added header. */
function original(line) {
	const [, partition, offset] = /quire-kafka-origin=(\d+):(\d+)/.exec(line);
	assert.equal(partition, line.split('|')[0], line);
	return [partition, offset, content(line).replace(/,?quire-kafka-origin=\d+:\d+/, '')].join('|');
}

test('a topic and a group move from Apache Kafka', async (t) => {
	const source = await startApacheKafka(t, PARTITIONS);
	const command = ['import', 'kafka', '--from', source, '--topic', TOPIC];
	const committed = [];

	await t.test('the source has committed and aborted transactions, and batches of every codec', async () => {
		for (const [i, codec] of CODECS.entries()) {
			const [end, transaction, batch] = [i % 2 ? 'commit' : 'abort', records(`transaction${i}`), records(codec, 2000)];
			await run([...(i < 2 ? java : confluent).driver, 'transact', source, TOPIC, end], transaction);
			await confluent.produce(source, TOPIC, codec, batch);
			if (end === 'commit') committed.push(...transaction.map((line) => `${line}|codec=none`));
			committed.push(...batch.map((line) => `${line}|codec=${codec}`));
		}
	});

	await t.test('the import is killed three times while it follows a producer', async (t) => {
		const producer = new SteadyProducer(t, confluent, source, TOPIC);
		await producer.progress();
		const copied = () => kcat.read(cluster.brokers, TOPIC).then((lines) => lines.length, () => 0);
		for (let i = 0; i < 3; i++) {
			// The first run is killed as soon as it has stored something, and the others after they have caught up.
			const target = i === 0 ? 1 : committed.length + producer.acknowledged.length + 20;
			const importer = new Process(t, [process.env.QUIRE, ...command, '--follow', '--addr', cluster.nativeAddress]);
			await importer.until(`${target} records to be copied`, async () => (await copied()) >= target);
			await importer.kill();
		}
		await producer.progress();
		await producer.stop();
		committed.push(...producer.acknowledged);
	});

	// The group stops halfway, after gaps in the source's offsets. By default the Java client also reads aborted records.
	// librdkafka does not, but when it closes it may commit a prefetched transaction marker, and skip the records before it.
	const isCommitted = new Set(committed);
	const processed = (await java.consume(source, TOPIC, 'billing', 5555)).filter((line) => isCommitted.has(content(line)));
	const [topic, group] = await cluster.json([...command, '--groups', 'billing', '--to', cluster.brokers.split(',')[0]]);

	await t.test('the copy has each committed record once, at its partition and offset', async () => {
		const copy = await kcat.read(cluster.brokers, TOPIC);
		for (const line of copy) assert.ok(line.endsWith(`quire-kafka-origin=${line.split('|', 2).join(':')}`), line);
		assert.deepEqual(grouped(copy.map(original)), grouped(await kcat.read(source, TOPIC)));
		assert.deepEqual(copy.map(original).map(content).sort(), committed.sort());
		assert.deepEqual([topic.total, topic.remaining], [committed.length, 0]);
	});

	await t.test('the group continues at its first unprocessed record', async () => {
		assert.equal(group.lag, committed.length - processed.length);
		const rest = await java.consume(cluster.brokers, TOPIC, 'billing', group.lag);
		assert.deepEqual(grouped([...processed, ...rest.map(original)]), grouped(await kcat.read(source, TOPIC)));
	});
});
