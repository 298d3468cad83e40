import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';

import { Quire } from '../dist/index.js';
import { collect, fetchFailure, lines, startBroker } from './support.js';

const url = (hosts) => `quire://shop.quire_${'example'.repeat(4)}@${hosts}`;

/** Replaces the global fetch with a cluster of the nodes a and b, and returns the requests that it gets. */
function mockCluster(t, down) {
	const requests = [];
	t.mock.method(globalThis, 'fetch', async (input) => {
		const { host, pathname } = new URL(input);
		requests.push(host + pathname);
		if (down.has(host)) throw fetchFailure('ECONNREFUSED');
		return pathname === '/v1/whoami' ? Response.json({ http: ['a.test:4680', 'http://plain.test', 'b.test:4690'] }) : lines();
	});
	return requests;
}

test('a credential URL needs no HTTP port', async (t) => {
	const broker = await startBroker(t, '--secure');
	const quire = new Quire(await readFile(join(broker.dir, 'data', 'admin-url'), 'utf8'));
	assert.equal(await quire.create('orders'), true);
});

test('a credential URL that names one node reaches the others', async (t) => {
	const down = new Set();
	const requests = mockCluster(t, down);
	const quire = new Quire(url('a.test:4600'));
	await collect(quire.topics());
	down.add('a.test:4680');
	await collect(quire.topics());
	assert.deepEqual(requests, ['a.test:4680/v1/whoami', 'a.test:4680/v1/topics', 'a.test:4680/v1/topics', 'b.test:4690/v1/whoami', 'b.test:4690/v1/topics']);
});

test('addresses are not learned over connections that may be unverified', async (t) => {
	const requests = mockCluster(t, new Set());
	await collect(new Quire('http://a.test:4680', { token: url('a.test') }).topics());
	await collect(new Quire(url('a.test'), { fetch: (...args) => fetch(...args) }).topics());
	process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0';
	t.after(() => delete process.env.NODE_TLS_REJECT_UNAUTHORIZED);
	await collect(new Quire(url('a.test')).topics());
	assert.deepEqual(requests, Array(3).fill('a.test:4680/v1/topics'));
});

test('port 4680 is used if the native port of an older broker has no API', async () => {
	const fetch = async (input) => (new URL(input).port === '4680' ? lines() : new Response('This is the native port', { status: 400 }));
	assert.deepEqual(await collect(new Quire(url('a.test:4610'), { fetch }).topics()), []);
});

for (const [now, expected] of [
	['other own', ['own']],
	['other down', []],
	['other other own', ['own']],
	['other', ['other']],
	['down other other', ['other']],
]) {
	test(`a client whose addresses now lead to "${now}" is served by [${expected}]`, async () => {
		let clusters = now.split(' ').map(() => 'own');
		const served = [];
		const fetch = async (input, { headers }) => {
			const cluster = clusters[new URL(input).port - 1];
			if (cluster === 'down') throw fetchFailure('ECONNREFUSED');
			const accepted = (headers['Quire-Cluster'] ?? cluster) === cluster;
			if (accepted) served.push(cluster);
			return new Response(accepted ? '' : '{"code":"unavailable","again":true}', { status: accepted ? 200 : 503, headers: { 'Quire-Cluster': cluster } });
		};
		const quire = new Quire(clusters.map((_, i) => `http://broker.test:${i + 1}`), { fetch, retryTimeout: expected.length > 0 ? 20_000 : 500 });
		await collect(quire.topics());
		served.length = 0;
		clusters = now.split(' ');
		await (expected.length > 0 ? collect(quire.topics()) : assert.rejects(collect(quire.topics()), { code: 'unavailable' }));
		assert.deepEqual(served, expected);
	});
}
