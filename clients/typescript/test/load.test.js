// The connections and requests that a worker with many running jobs needs.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';

import { Quire } from '../dist/index.js';
import { event } from './support.js';

const maxInFlight = 32;

/** Serves a queue that holds its commits until the leases have been extended twice more. */
async function mockQueue(t, jobs, refused = []) {
	const mock = { connections: 0, extensions: [], commits: [], agents: new Set(), extended: event(), stop: new AbortController() };
	const commitsPass = event();
	const waiting = [];
	let unclaimed = jobs;
	let extensionsDuringCommits = 0;
	const server = createServer(async (request, response) => {
		const { extend, ack, lease } = JSON.parse((await text(request)) || '{}');
		mock.agents.add(request.headers['user-agent']);
		if (request.url.endsWith('/claims/end')) {
			for (const claim of waiting.splice(0)) claim.end();
		} else if (request.url.includes('/claim')) {
			if (unclaimed === 0) return waiting.push(response);
			while (unclaimed > 0) response.write(`${JSON.stringify({ type: 'record', id: `j${unclaimed}`, receipt: `r${unclaimed--}` })}\n`);
			return response.end();
		}
		if (extend) {
			if (mock.extensions.push(extend) === 2) mock.extended.fire();
			await mock.onExtend?.(lease);
			if (mock.commits.length >= maxInFlight && ++extensionsDuringCommits === 2) {
				mock.heldCommits = mock.commits.length;
				commitsPass.fire();
			}
			const stale = extend.filter((receipt) => refused.includes(receipt));
			if (stale.length > 0) return response.writeHead(409).end(JSON.stringify({ code: 'stale_receipt', refused: stale }));
		} else if (request.url.endsWith('/commit')) {
			if (mock.commits.push(...ack) === jobs) mock.stop.abort();
			await commitsPass;
		}
		response.end('{"repeated":false}\n');
	}).on('connection', () => mock.connections++);
	await once(server.listen(0, '127.0.0.1'), 'listening');
	t.after(() => server.close().closeAllConnections());
	const queue = new Quire(`http://127.0.0.1:${server.address().port}`).topic('t').queue('q', { lease: '4s' });
	return Object.assign(mock, { process: (handler) => queue.process(handler, { concurrency: jobs, signal: mock.stop.signal }) });
}

test('many jobs share extensions and connections', { timeout: 30_000 }, async (t) => {
	const mock = await mockQueue(t, 200);
	const started = performance.now();
	await mock.process(async (job) => {
		await mock.extended;
		job.tx.add('sums', 'k');
	});
	assert.deepEqual([new Set(mock.commits).size, mock.heldCommits], [200, maxInFlight]);
	assert.deepEqual(mock.extensions.slice(0, 4).map(({ length }) => length), [200, 200, 200, 200]);
	assert.ok(mock.extensions.length <= (performance.now() - started) / 1000 + 1);
	// fetch frees a connection a moment after its response, so the next request may open a second one.
	assert.ok(mock.connections <= 3 * maxInFlight, `${mock.connections} connections`);
	const { version } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url)));
	assert.deepEqual([...mock.agents], [`quire-typescript/${version}`]);
});

test('lost leases are logged up to a limit', { timeout: 30_000 }, async (t) => {
	const warn = t.mock.method(console, 'warn', () => {});
	const refused = Array.from({ length: 20 }, (_, i) => `r${20 - i}`);
	const mock = await mockQueue(t, 21, refused);
	const told = [];
	await mock.process(async (job) => {
		await mock.extended;
		if (job.signal.aborted) told.push(job.receipt);
		mock.stop.abort();
	});
	assert.deepEqual([told, mock.extensions[1], warn.mock.callCount()], [refused, ['r21'], 10]);
	assert.match(warn.mock.calls[0].arguments[0], /job j20 lost its lease/);
});

test('an automatic extension in flight does not undo a longer one', { timeout: 30_000 }, async (t) => {
	const mock = await mockQueue(t, 2);
	const [inFlight, lengthened, repeated] = [event(), event(), event()];
	let long = 0;
	mock.onExtend = (lease) => (lease === '4000ms' ? (inFlight.fire(), lengthened) : ++long === 2 && repeated.fire());
	await mock.process(async (job) => {
		await inFlight;
		if (job.receipt === 'r1') await job.extend('1h').then(lengthened.fire);
		await repeated;
		mock.stop.abort();
	});
	assert.equal(long, 2);
});
