import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { test } from 'node:test';

import { Quire } from '../dist/index.js';
import { fetchFailure, lines, mockQueue, problem, startBroker } from './support.js';

const never = () => new Promise(() => {});

test('a full storage quota uses no attempt', { timeout: 60_000 }, async (t) => {
	const broker = await startBroker(t, '--secure');
	const cli = (...args) => execFileSync(process.env.QUIRE, ['--addr', `@${join(broker.dir, 'data', 'admin-url')}`, ...args], { encoding: 'utf8', stdio: 'pipe' });
	cli('tenant', 'create', 'acme');
	const url = cli('access', 'create', 'acme/shop', '--tenant', 'acme', '--allow', 'read,write,share,manage:*').split(/\s/)[0];
	const quire = new Quire(url, { httpPort: Number(new URL(broker.address).port) });
	await quire.create('orders');
	await quire.create('revenue', 'counter');
	for (let i = 0; i < 3; i++) await quire.topic('orders').append({ value: randomBytes(400_000) });
	const queue = quire.topic('orders').queue('billing');
	await queue.configure({ max_attempts: 1 });
	cli('tenant', 'set', 'acme', 'storage=1MiB');
	while (await quire.counter('revenue').add('probe').then(() => true, (error) => error.code !== 'quota'));

	const stop = new AbortController();
	const waits = [];
	const onWait = (error) => waits.push(error) === 3 && cli('tenant', 'set', 'acme', 'storage=1GiB');
	const working = queue.process((job) => job.tx.add('revenue', 'total'), { signal: stop.signal, onWait });
	while ((await queue.describe()).depth > 0);
	stop.abort();
	await working;
	assert.deepEqual([waits[0].code, await quire.counter('revenue').get('total'), (await queue.describe()).dead], ['quota', 3n, 0]);
	assert.ok(waits[0].message.endsWith('(quota)'), 'the advice is given once');
});

test('the time that a handler spends in retries does not time it out', async () => {
	let rejections = 3;
	const { quire, queue, verdicts } = mockQueue(1, ({ url }) => {
		if (url.pathname.endsWith('/keys')) return rejections-- > 0 ? problem(503, { code: 'overloaded', again: true }) : lines({ version: 'v1' });
	});
	const stop = new AbortController();
	await queue.process(() => quire.cache('c').put('k', 'v').then(() => stop.abort()), { signal: stop.signal, timeout: '100ms', onError: () => stop.abort() });
	assert.deepEqual(verdicts, [{ ack: ['r1'] }]);
});

test('process fails when too many abandoned handlers are running', async () => {
	const { queue, verdicts } = mockQueue(10_000);
	await assert.rejects(queue.process(never, { concurrency: 200, timeout: '1ms', onError: () => {} }), { code: 'limit_reached' });
	assert.ok(verdicts.length <= 501 && verdicts.every(({ reason }) => reason === 'the handler timed out after 1ms'));
});

test('a handler cannot settle its job after the timeout', async () => {
	const { queue, verdicts } = mockQueue(1);
	const stop = new AbortController();
	let refusal;
	const handler = async (job) => {
		await new Promise((resolve) => job.signal.addEventListener('abort', resolve));
		refusal = await job.ack().catch((error) => error.code);
	};
	await queue.process(handler, { signal: stop.signal, timeout: '1ms', onError: () => stop.abort() });
	assert.deepEqual([refusal, verdicts.map(({ nack }) => nack)], ['stale_receipt', [['r1']]]);
});

test('the shutdown deadline holds while the broker is down', { timeout: 15_000 }, async () => {
	const stop = new AbortController();
	const { queue } = mockQueue(1, () => stop.signal.aborted && Promise.reject(fetchFailure('ECONNREFUSED')));
	await queue.process(() => (stop.abort(), never()), { signal: stop.signal, shutdownTimeout: '1ms', onError: () => {} });
});

test('an older broker gets no default name, and a nack in place of a release', async () => {
	const { queue, verdicts } = mockQueue(1, ({ url, body }) => (url.searchParams.has('consumer') || body?.includes('release')) && problem(400, { code: 'invalid_argument' }));
	const stop = new AbortController();
	const handler = (job) => new Promise((resolve) => (job.signal.addEventListener('abort', resolve), stop.abort()));
	await queue.process(handler, { signal: stop.signal, shutdownTimeout: '1ms' });
	assert.deepEqual(verdicts, [{ nack: ['r1'], reason: 'the worker stopped' }]);
});

test('the lease option of process overrides that of the queue', async () => {
	const { quire, requests } = mockQueue(1);
	const queue = quire.topic('t').queue('q', { lease: '5s' });
	const stop = new AbortController();
	await queue.process(() => stop.abort(), { lease: '2m', signal: stop.signal });
	assert.equal(requests[0].url.searchParams.get('lease'), '120000ms');
	await assert.rejects(queue.process(never, { lease: 30 }), { code: 'invalid_argument' });
});

test('a handler that waits only for its signal keeps the program running', () => {
	const program = `
		import { lines, mockClient, problem } from ${JSON.stringify(new URL('./support.js', import.meta.url))};
		const { quire } = mockClient(({ url }) => url.pathname.endsWith('/claim') ? lines({ type: 'record', receipt: 'r' }) : problem(409, { code: 'stale_receipt' }));
		const stop = new AbortController();
		await quire.topic('t').queue('q', { lease: '1s' }).process(async (job) => {
			await new Promise((resolve) => job.signal.addEventListener('abort', resolve));
			stop.abort();
		}, { signal: stop.signal });
		console.log('returned');`;
	assert.equal(execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8', stdio: 'pipe', timeout: 30_000 }), 'returned\n');
});
