import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';

import { Quire } from '../dist/index.js';
import { Route, Routes } from '../dist/routes.js';
import { fetchFailure } from './support.js';

/** Replaces the global fetch with the nodes a and b, of which b coordinates. Their queues are empty. */
function mockCluster(t) {
	const cluster = { requests: [], idOfB: 'b', down: false, silentOn: [] };
	t.mock.method(globalThis, 'fetch', async (input, { headers }) => {
		const { hostname, pathname } = new URL(input);
		cluster.requests.push([hostname[0], pathname.split('/').at(-1), headers['Quire-Node'], headers.Authorization].filter(Boolean).join(' '));
		if (hostname === 'a.test') return new Response('', { headers: { 'Quire-Coordinator': 'b@b.test:4680' } });
		if (cluster.silentOn.some((part) => pathname.includes(part))) return new Promise(() => {});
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

/** Returns a queue whose route is in use, and a function that advances the route's watch and returns the new requests. */
async function routedQueue(t, cluster) {
	t.mock.timers.enable({ apis: ['setInterval'] });
	t.mock.method(performance, 'now', () => cluster.now ?? 0);
	const quire = new Quire('http://a.test:4680');
	await claim(cluster, quire, 3);
	const tick = async (n) => {
		for (let i = 0; i < n; i++) {
			await setImmediate();
			t.mock.timers.tick(500);
		}
		await setImmediate();
		return cluster.requests.splice(0);
	};
	return { queue: quire.topic('t').queue('q'), tick };
}

test('all pending requests leave a route that does not respond to a check', { timeout: 10_000 }, async (t) => {
	const cluster = mockCluster(t);
	const { queue, tick } = await routedQueue(t, cluster);
	cluster.silentOn = ['/'];
	const claims = [queue.claim(1, 30), queue.claim()];
	assert.deepEqual(await tick(4), ['b claim b', 'b claim b', 'b healthz']);
	const moved = await tick(1);
	await Promise.all(claims);
	assert.deepEqual([...moved, ...cluster.requests], ['a claim', 'a claim']);
});

test('a long poll on a healthy route costs few checks, and moves when it is overdue', { timeout: 10_000 }, async (t) => {
	const cluster = mockCluster(t);
	const { queue, tick } = await routedQueue(t, cluster);
	cluster.silentOn = ['/claim'];
	const claimed = queue.claim(1, 30);
	assert.deepEqual(await tick(60), ['b claim b', ...Array(10).fill('b healthz')]);
	await tick(11);
	assert.deepEqual(await claimed, []);
});

test('a stalled process does not blame its route', { timeout: 10_000 }, async (t) => {
	const cluster = mockCluster(t);
	const { queue, tick } = await routedQueue(t, cluster);
	cluster.silentOn = ['/'];
	const claimed = queue.claim();
	for (let i = 1; i <= 20; i++) {
		cluster.now = i * 2000;
		assert.deepEqual(await tick(1), i === 1 ? ['b claim b'] : []);
	}
	await tick(5);
	await claimed;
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
