// The tests of kafka-go, unmodified, against one broker.
//
// They dial localhost:9092 and a few other fixed addresses, so `npm run test:kafka-go` runs this file in a network namespace
// of its own, where they can reach nothing but this broker. It downloads the modules beforehand.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { networkInterfaces, tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Broker } from '../../scenarios/broker.js';
import { lines } from './process.js';

/** The tests and subtests that fail, by reason. All others must pass. */
const EXPECTED_FAILURES = {
	'Quire allows a transaction timeout of 8 hours': ['TestClientInitProducerId'],
	'it commits with an instance ID that no member has, which Kafka 3.9 rejects too': ['TestClientTxnOffsetCommit'],
	'it needs segments of 200 bytes to start a compaction, and Quire has at least 64 KiB': ['TestReaderReadCompactedMessage'],
	'Kafka clients cannot set SCRAM credentials': ['TestAlterUserScramCredentials', 'TestDescribeUserScramCredentials'],
	'Kafka clients cannot manage ACLs': ['TestClientCreateACLs', 'TestClientDeleteACLs', 'TestClientDescribeACLs'],
	'Kafka clients cannot manage quotas': ['TestClientAlterClientQuotas'],
	'the check for the deleted topic creates it again, which Quire completes before it responds, and Kafka afterwards': [
		'TestConn/test_delete_topics',
		'TestConn/test_delete_topics_with_an_invalid_topic',
	],
	'Quire allows a session timeout of 3 s': ['TestConn/test_join_group_with_an_invalid_refreshTimeout'],
};

/**
 * These subtests are not run, because they are broken whatever the broker does. Those about commits call a nil function, and
 * the panic ends the other subtests. The one about a rebalance expects 12 records for a member whose only partition has 8.
 */
const BROKEN = '^TestReaderConsumerGroup$/^(verify_offset_committed.*|consumer_group_(commits_on_close|rebalance))$';

const reasons = new Map(Object.entries(EXPECTED_FAILURES).flatMap(([reason, names]) => names.map((name) => [name, reason])));

assert.deepEqual(Object.keys(networkInterfaces()), ['lo'], 'run this file with: npm run test:kafka-go');

const LIBRARY = 'github.com/segmentio/kafka-go';
const exec = promisify(execFile);
const go = (...args) => exec('go', args, { cwd: new URL('go', import.meta.url) });
const dir = await mkdtemp(join(tmpdir(), 'quire-kafka-go-'));
const binary = join(dir, 'kafka-go.test');
after(() => rm(dir, { recursive: true }));
await go('test', '-c', '-vet=off', '-o', binary, LIBRARY);
const [sources] = lines((await go('list', '-m', '-f', '{{.Dir}}', LIBRARY)).stdout);

/** Runs the tests' binary beside its fixtures, and returns its output. */
async function runBinary(...args) {
	const options = { cwd: sources, env: { ...process.env, KAFKA_VERSION: '2.8.0' }, maxBuffer: 64 << 20 };
	const { stdout, stderr } = await exec(binary, args, options).catch((failure) => failure);
	return stdout + stderr;
}

/** Returns the failed tests and subtests in an output, without those that only contain another. */
function failuresIn(output) {
	const failed = [...output.matchAll(/^ *--- FAIL: (\S+)/gm)].map(([, name]) => name);
	return failed.filter((name) => !failed.some((other) => other.startsWith(`${name}/`))).sort();
}

const names = lines(await runBinary('-test.list=^Test'));

test('the expected failures are tests of this version', () => {
	assert.deepEqual([...reasons.keys()].filter((name) => !names.includes(name.split('/')[0])), []);
});

/** Declares a test that runs in a process of its own, so that a panic or a hang fails no other. */
function declare(name) {
	test(name, async (t) => {
		const output = await runBinary('-test.v', '-test.timeout=10m', `-test.run=^${name}$`, `-test.skip=${BROKEN}`);
		const expected = [...reasons.keys()].filter((failure) => failure.split('/')[0] === name).sort();
		assert.deepEqual(failuresIn(output), expected, `the failures must be exactly [${expected}]:\n${output}`);
		assert.match(output, expected.length === 0 ? /^PASS$/m : /^FAIL$/m, output); // neither follows a panic
		for (const failure of expected) t.diagnostic(`${failure} fails: ${reasons.get(failure)}`);
	});
}

// These tests expect port 9093 to turn them away, whereas the tests of SASL need it.
const needsNoBroker = (name) => name.startsWith('TestErrorCannotConnect');

describe('kafka-go without a broker', () => names.filter(needsNoBroker).forEach(declare));

/** Declares tests that share a broker, which advertises this host. Most of them spend their time waiting. */
function declareWithBroker(host, tests) {
	describe(`kafka-go with a broker at ${host}`, { concurrency: 4 }, () => {
		let broker;
		before(async () => {
			const listeners = ['--kafka', '127.0.0.1:9092', '--kafka-external', '127.0.0.1:9093'];
			const advertised = ['--kafka-advertise', host, '--kafka-external-advertise', host];
			broker = await Broker.create(...listeners, ...advertised, '--kafka-auto-create', '1', '--memory', '1GiB');
		});
		after(() => broker.remove());
		tests.forEach(declare);
	});
}

// Quire accepts a transaction's requests only from a client that keeps its connection. The tests' Transport has a Resolver,
// and then reuses a connection only if the broker advertises an IP address.
const keepsConnection = (name) => name.includes('Txn');

declareWithBroker('localhost', names.filter((name) => !needsNoBroker(name) && !keepsConnection(name)));
declareWithBroker('127.0.0.1', names.filter(keepsConnection));
