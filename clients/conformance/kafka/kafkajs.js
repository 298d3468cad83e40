// Drives kafkajs for the conformance tests. clients.js describes the commands.
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import kafkajs from 'kafkajs';

const [command, brokers, topic, ...args] = process.argv.slice(2);
const { KAFKA_CA: ca, KAFKA_CERTIFICATE: certificate, KAFKA_USER: username, KAFKA_PASSWORD: password } = process.env;
const pem = certificate && readFileSync(certificate);
const kafka = new kafkajs.Kafka({
	brokers: brokers.split(','),
	ssl: ca && { ca: readFileSync(ca), cert: pem, key: pem },
	sasl: username && { mechanism: process.env.KAFKA_MECHANISM ?? 'plain', username, password },
	logLevel: kafkajs.logLevel.WARN, // at the default level, kafkajs logs to stdout
});

async function withProducer(codec, use) {
	const compression = { none: kafkajs.CompressionTypes.None, gzip: kafkajs.CompressionTypes.GZIP }[codec];
	const message = (line) => {
		const [key, value] = line.split('|');
		return { key, value, headers: { codec } };
	};
	const producer = kafka.producer();
	await producer.connect();
	const send = (lines) => producer.send({ topic, compression, messages: lines.map(message) });
	await use(send, createInterface({ input: process.stdin }));
	await producer.disconnect();
}

const commands = {
	produce: (codec) =>
		withProducer(codec, async (send, input) => {
			const lines = [];
			for await (const line of input) lines.push(line);
			await send(lines);
		}),

	each: (codec) =>
		withProducer(codec, async (send, input) => {
			for await (const line of input) console.log(await send([line]).then(() => 'ok', String));
		}),

	async consume(groupId, count) {
		const consumer = kafka.consumer({ groupId });
		await consumer.connect();
		await consumer.subscribe({ topic, fromBeginning: true });
		let remaining = Number(count);
		await new Promise((resolve, reject) => {
			// A batch ends after its offsets are resolved, and disconnect waits for their commit.
			consumer.on(consumer.events.END_BATCH_PROCESS, () => remaining <= 0 && resolve());
			consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
			const eachMessage = async ({ partition, message: { offset, key, value, headers } }) => {
				const pairs = Object.entries(headers).map(([name, text]) => `${name}=${text}`);
				console.log([partition, offset, key, value, pairs].join('|'));
				remaining--;
			};
			consumer.run({ eachMessage }).catch(reject);
		});
		await consumer.disconnect();
	},

	async transform(output, groupId, transactionalId) {
		const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
		const producer = kafka.producer({ transactionalId, transactionTimeout: 10_000, idempotent: true, maxInFlightRequests: 1 });
		await producer.connect();
		// This fences the previous instance and ends its transaction, which must precede reading the group's offsets.
		await (await producer.transaction()).abort();
		const copy = async ({ partition, messages }) => {
			const transaction = await producer.transaction();
			// Each send has one partition. When kafkajs retries a send, it skips the brokers that have responded, and so silently drops
			// the records of a partition whose leadership has moved to one of them.
			const copies = messages.map(({ key, value }) => ({ key: `${groupId}:${key}`, value, partition: key.at(-1) % 2 }));
			for (const target of new Set(copies.map((m) => m.partition))) {
				await transaction.send({ topic: output, messages: copies.filter((m) => m.partition === target) });
			}
			const offset = `${Number(messages.at(-1).offset) + 1}`;
			await transaction.sendOffsets({ consumerGroupId: groupId, topics: [{ topic, partitions: [{ partition, offset }] }] });
			console.log('open');
			await input.next();
			await transaction.commit();
		};
		const fail = (error) => {
			console.error(String(error));
			process.exit(1);
		};
		const consumer = kafka.consumer({ groupId, sessionTimeout: 6000, heartbeatInterval: 1000, maxWaitTimeInMs: 500 });
		consumer.on(consumer.events.CRASH, ({ payload }) => fail(payload.error));
		await consumer.connect();
		await consumer.subscribe({ topic, fromBeginning: true });
		await consumer.run({ autoCommit: false, eachBatch: ({ batch }) => copy(batch).catch(fail) });
	},
};

await commands[command](...args);
