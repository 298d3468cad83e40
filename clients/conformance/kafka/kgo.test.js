// Tests of franz-go's package kgo, unmodified, against a cluster of three brokers.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { Cluster } from './cluster.js';

const TESTS = `
	TestUnknownGroupOffsetFetchPinned TestPing TestIssue325 TestConsumeRegex TestIssue337 TestDirectPartitionPurge
	TestIssue434 TestAddRemovePartitions TestPauseIssue489 TestPauseIssueOct2023 TestIssue523 TestIssue648 TestIssue810
	TestIssue865 TestIssueFetchLargerThanBrokerMaxReadBytes TestPooling TestGroupSimple TestHookPollStart
	TestConsumeMaxDecompressBatchBytes TestClient_Produce TestIssue769 TestIssue831 TestClient_ProduceLargeMessages
	TestGroupETL TestTxnEtl Test848RegexBrokerResolves`.trim().split(/\s+/);

/** The tests that may fail, and why. All others must pass. */
const EXCEPTIONS = {
	TestConsumeRegex: 'it needs the topic __consumer_offsets',
	Test848RegexBrokerResolves: 'it needs the topic __consumer_offsets',
};

const exec = promisify(execFile);
const cluster = new Cluster();
const dir = await mkdtemp(join(tmpdir(), 'quire-kgo-'));
const binary = join(dir, 'kgo.test');

before(async () => {
	await exec('go', ['test', '-c', '-vet=off', '-o', binary, 'github.com/twmb/franz-go/pkg/kgo'], { cwd: new URL('go', import.meta.url) });
	await cluster.start();
});
after(() => Promise.all([rm(dir, { recursive: true }), cluster.remove()]));

/** Runs one test in a process of its own, so that a panic or a hang fails no other, and returns its output. */
async function runTest(name) {
	const env = { KGO_TEST_RECORDS: '50000', KGO_LOG_LEVEL: 'none', ...process.env, KGO_SEEDS: cluster.brokers };
	const args = ['-test.v', '-test.timeout=5m', `-test.run=^${name}$`];
	// Its subtest for KIP-848 skips itself unless an earlier test of the process has asked for the broker's versions.
	if (name === 'TestGroupSimple') args.push('-test.count=2');
	const { stdout, stderr } = await exec(binary, args, { env, maxBuffer: 64 << 20 }).catch((failure) => failure);
	return stdout + stderr;
}

// Most of these tests spend their time waiting, and franz-go runs them in parallel too.
describe('kgo', { concurrency: 4 }, () => {
	for (const name of TESTS) {
		test(name, async (t) => {
			const output = await runTest(name);
			if (name in EXCEPTIONS && output.includes(`--- FAIL: ${name} `)) {
				t.diagnostic(output.trim());
				t.skip(`fails because ${EXCEPTIONS[name]}`);
				return;
			}
			assert.ok(output.includes(`--- PASS: ${name} `) && /^PASS$/m.test(output), output);
			for (const [, skipped] of output.matchAll(/--- SKIP: (\S+)/g)) assert.ok(output.includes(`--- PASS: ${skipped} `), `${skipped} never ran:\n${output}`);
		});
	}
});
