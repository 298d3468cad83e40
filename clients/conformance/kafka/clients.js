// The clients under test. Each keeps its default settings, except for the codec and for starting a new group at the
// earliest offset.
//
// A library is run by a driver program with these commands:
//
//   produce BROKERS TOPIC CODEC        sends the KEY|VALUE lines of stdin, with the header codec=CODEC
//   each BROKERS TOPIC CODEC           sends them one at a time, and prints "ok" or the error for each
//   consume BROKERS TOPIC GROUP COUNT  prints COUNT records as PARTITION|OFFSET|KEY|VALUE|HEADERS, and commits
//
// Those with transactions also have `transform`, which pipeline.js describes. The drivers of the Java client and confluent-kafka
// have three more, and that of franz-go has `members`:
//
//   transact BROKERS TOPIC commit|abort  sends the lines of stdin in one transaction
//   members BROKERS TOPIC                runs consumers; members.js describes its input and output
//   admin BROKERS TOPIC                  prints one line for each request on stdin; admin.test.js has the requests
//
// A login is a set of environment variables. KAFKA_CA is the file of the brokers' CA, and enables TLS. KAFKA_USER and
// KAFKA_PASSWORD are for SASL, and KAFKA_CERTIFICATE is a PEM file with a client certificate and its key.
// KAFKA_MECHANISM replaces PLAIN. For OAUTHBEARER, KAFKA_TOKEN_URL is the token endpoint of the identity provider.
import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { lines, run } from './process.js';

export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];

const here = (name) => fileURLToPath(new URL(name, import.meta.url));

/** Returns the command that runs a Java class from CLASSPATH, in a JVM that starts quickly and logs warnings to stderr. */
export const jvm = (name) => [
	'java',
	...['-Xmx256m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Dstdout.encoding=UTF-8'],
	...['-Dlog4j.provider=org.apache.logging.log4j.simple.internal.SimpleProvider', '-Dlog4j2.simplelogLevel=WARN'],
	name,
];

async function produce(command, records, login) {
	const { stderr } = await run(command, records, login);
	// librdkafka only logs it when it sends a batch uncompressed because of the broker's API versions.
	assert.doesNotMatch(stderr, /does not support compression/);
}

function library(name, driver, { codecs = CODECS, idempotent = false } = {}) {
	return {
		name,
		codecs,
		idempotent,
		driver,
		produce: (brokers, topic, codec, records, login) => produce([...driver, 'produce', brokers, topic, codec], records, login),
		consume: async (brokers, topic, group, count, login) =>
			lines((await run([...driver, 'consume', brokers, topic, group, `${count}`], [], login)).stdout),
	};
}

export const java = library('java', jvm('Driver'), { idempotent: true });
export const confluent = library('confluent-kafka', ['python', here('driver.py'), 'confluent-kafka']);
export const franz = library('franz-go', [process.env.GO_KAFKA, 'franz-go'], { idempotent: true });
export const sarama = library('sarama', [process.env.GO_KAFKA, 'sarama']);
export const kafkajs = library('kafkajs', [process.execPath, here('kafkajs.js')], { codecs: ['none', 'gzip'] });
/** Its driver only consumes. */
export const kafkaGo = library('kafka-go', [process.env.GO_KAFKA, 'kafka-go']);

export const libraries = [
	java,
	franz,
	sarama,
	kafkajs,
	confluent,
	library('kafka-python', ['python', here('driver.py'), 'kafka-python']),
];

function kcatCommand(brokers, login = {}) {
	const { KAFKA_CA: ca, KAFKA_CERTIFICATE: certificate, KAFKA_USER: user, KAFKA_PASSWORD: password, KAFKA_MECHANISM: mechanism = 'PLAIN' } = login;
	const settings = {
		...(ca && { 'security.protocol': 'SSL', 'ssl.ca.location': ca }),
		...(certificate && { 'ssl.certificate.location': certificate, 'ssl.key.location': certificate }),
		...(user && { 'security.protocol': 'SASL_SSL', 'sasl.mechanism': mechanism, 'sasl.username': user, 'sasl.password': password }),
	};
	return ['kcat', '-b', brokers, ...Object.entries(settings).flatMap((pair) => ['-X', pair.join('=')])];
}

const KCAT_FORMAT = ['-f', '%p|%o|%k|%s|%h\\n'];

export const kcat = {
	name: 'kcat',
	codecs: CODECS,
	produce: (brokers, topic, codec, records, login) =>
		produce([...kcatCommand(brokers, login), '-P', '-t', topic, '-K|', '-z', codec, '-H', `codec=${codec}`], records),
	async consume(brokers, topic, group, count, login) {
		const flags = ['-X', 'auto.offset.reset=earliest', '-c', `${count}`, ...KCAT_FORMAT];
		return lines((await run([...kcatCommand(brokers, login), '-G', group, ...flags, topic])).stdout);
	},
	/** Returns all committed records of a topic, in the format of consume, without a group. */
	read: async (brokers, topic, ...flags) => lines((await run([...kcatCommand(brokers), '-C', '-e', '-t', topic, ...flags, ...KCAT_FORMAT])).stdout),
	/** Like read, but includes aborted and undecided records. */
	readUncommitted: (brokers, topic) => kcat.read(brokers, topic, '-X', 'isolation.level=read_uncommitted'),
	/** Returns the command that prints the committed records as they arrive, and survives the loss of brokers. */
	follow: (brokers, topic) => [...kcatCommand(brokers), '-C', '-E', '-q', '-u', '-t', topic, ...KCAT_FORMAT],
	metadata: async (brokers, flags, login) => JSON.parse((await run([...kcatCommand(brokers, login), '-L', '-J', '-m', '30', ...flags])).stdout),
};
