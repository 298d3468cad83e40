// The clients under test. Each keeps its default settings, except for the codec and for starting a new group at the
// earliest offset.
//
// A library is run by a driver program with these commands:
//
//   produce BROKERS TOPIC CODEC        sends the KEY|VALUE lines of stdin, with the header codec=CODEC
//   each BROKERS TOPIC CODEC           sends them one at a time, and prints "ok" or the error for each
//   consume BROKERS TOPIC GROUP COUNT  prints COUNT records as PARTITION|OFFSET|KEY|VALUE|HEADERS, and commits
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { lines, run } from './process.js';

export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];

const here = (name) => fileURLToPath(new URL(name, import.meta.url));

async function produce(command, records) {
	const { stderr } = await run(command, records);
	// librdkafka only logs it when it sends a batch uncompressed because of the broker's API versions.
	assert.doesNotMatch(stderr, /does not support compression/);
}

function library(name, driver, { codecs = CODECS, idempotent = false } = {}) {
	return {
		name,
		codecs,
		idempotent,
		driver,
		produce: (brokers, topic, codec, records) => produce([...driver, 'produce', brokers, topic, codec], records),
		consume: async (brokers, topic, group, count) => lines((await run([...driver, 'consume', brokers, topic, group, `${count}`])).stdout),
	};
}

export const libraries = [
	library('franz-go', [process.env.GO_KAFKA, 'franz-go'], { idempotent: true }),
	library('sarama', [process.env.GO_KAFKA, 'sarama']),
	library('kafkajs', [process.execPath, here('kafkajs.js')], { codecs: ['none', 'gzip'] }),
	library('confluent-kafka', ['python', here('driver.py'), 'confluent-kafka']),
	library('kafka-python', ['python', here('driver.py'), 'kafka-python']),
];

export const kcat = {
	name: 'kcat',
	codecs: CODECS,
	produce: (brokers, topic, codec, records) =>
		produce(['kcat', '-b', brokers, '-P', '-t', topic, '-K|', '-z', codec, '-H', `codec=${codec}`], records),
	async consume(brokers, topic, group, count) {
		const flags = ['-X', 'auto.offset.reset=earliest', '-c', `${count}`, '-f', '%p|%o|%k|%s|%h\\n'];
		return lines((await run(['kcat', '-b', brokers, '-G', group, ...flags, topic])).stdout);
	},
};
