import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { Quire } from '../dist/index.js';
import { Route, Routes } from '../dist/routes.js';
import { fetchFailure } from './support.js';

/** Replaces the global fetch with the nodes a and b, of which b coordinates. Their queues are empty. */
function mockCluster(t) {
	const cluster = { requests: [], idOfB: 'b', down: false };
	t.mock.method(globalThis, 'fetch', async (input, { headers }) => {
		const { hostname, pathname } = new URL(input);
		cluster.requests.push([hostname[0], pathname.split('/').at(-1), headers['Quire-Node'], headers.Authorization].filter(Boolean).join(' '));
		if (hostname === 'a.test') return new Response('', { headers: { 'Quire-Coordinator': 'b@b.test:4680' } });
		if (cluster.down) throw fetchFailure('ECONNREFUSED');
		return new Response('', { headers: { 'Quire-Node': cluster.idOfB, 'Quire-Coordinator': 'local' } });
	});
	return cluster;
}

/** Claims n times, and returns the requests that this has caused. */
async function claim(cluster, quire, n) {
	for (let i = 0; i < n; i++) {
		await quire.topic('t').queue('q').claim();
		await setImmediate(); // lets a check finish
	}
	return cluster.requests.splice(0);
}

test('claims move to the coordinator, and back after a failure', async (t) => {
	const cluster = mockCluster(t);
	const quire = new Quire('http://a.test:4680');
	assert.deepEqual(await claim(cluster, quire, 4), ['a claim', 'b healthz', 'a claim', 'b claim b', 'b claim b']);
	cluster.down = true;
	assert.deepEqual((await claim(cluster, quire, 2)).filter((r) => r.includes('claim')), ['b claim b', 'a claim', 'a claim']);
});

test('the address of another process gets only the check', async (t) => {
	const cluster = mockCluster(t);
	cluster.idOfB = 'stranger';
	assert.deepEqual(await claim(cluster, new Quire('http://a.test:4680'), 3), ['a claim', 'b healthz', 'a claim', 'a claim']);
});

test('a token follows a route to a given address, but the check has none', async (t) => {
	const cluster = mockCluster(t);
	const quire = new Quire('http://a.test:4680,http://b.test:4680', { token: 'n.t' });
	assert.deepEqual((await claim(cluster, quire, 3)).filter((r) => r[0] === 'b'), ['b healthz', 'b claim b Bearer n.t']);
});

test('there is no route if it is turned off, or credentials would reach an unverified host', async (t) => {
	const cluster = mockCluster(t);
	for (const [address, options] of [
		['http://a.test:4680', { routing: false }],
		['quire://a.test?routing=off', {}],
		['https://a.test:4680', { token: 'n.t' }],
		['http://a.test:4680', { fetch: (...args) => fetch(...args) }],
	]) {
		assert.deepEqual((await claim(cluster, new Quire(address, options), 3)).filter((r) => r[0] === 'b'), []);
	}
});

test('a pin allows a route only over TLS', () => {
	const path = '/v1/topics/t/groups/g/next';
	const routes = new Routes({ given: [], hasCredentials: true, pinned: true });
	routes.learn(path, 'https://a:1', 'id@b:1', false);
	assert.equal(routes.find(path).url, 'https://b:1');
	routes.learn(path, 'http://a:1', 'id@b:1', false);
	assert.equal(routes.find(path), undefined);
});

test('checks back off, and an idle route expires', () => {
	const route = new Route('id', 'http://b:1');
	assert.deepEqual([...Array(220).keys()].filter((s) => route.beginCheck(s * 1000)), [0, 3, 9, 21, 45, 93, 153, 213]);
	route.confirm(0);
	assert.deepEqual([route.isUsable(59_000), route.isUsable(60_000)], [true, false]);
});
