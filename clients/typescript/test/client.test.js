import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';

import { Quire, QuireError } from '../dist/index.js';
import { brokenAddress, collect, startBroker } from './support.js';

const some = (n) => Array.from({ length: n }, (_, i) => ({ key: `k${i % 7}`, value: `v${i}` }));

test('a quota error gives its advice once, with or without a reason from the broker', async () => {
	for (const problem of [{ detail: 'reworded', reason: 'quota_reached' }, { detail: 'tenant acme has reached its quota topics=1: delete a topic' }]) {
		const error = await QuireError.of(new Response(JSON.stringify({ code: 'quota', hint: 'reduce usage', ...problem }), { status: 429 }));
		assert.equal(error.reason, 'quota_reached');
		assert.equal(error.message, `${problem.detail} (quota)`);
	}
});

test('a quota error has the retry delay', async () => {
	const refusal = new Response('{"code":"quota","again":true}', { status: 429, headers: { 'Retry-After': '3' } });
	assert.equal((await QuireError.of(refusal)).retryAfter, 3000);
});

test('a client logs in to a secure broker', async (t) => {
	const broker = await startBroker(t, '--secure');
	const url = `@${join(broker.dir, 'data', 'admin-url')}`;
	const ca = join(broker.dir, 'ca.pem');
	await writeFile(ca, execFileSync(process.env.QUIRE, ['--addr', url, 'access', 'ca']));
	const text = execFileSync(process.env.QUIRE, ['--addr', url, 'access', 'create', 'shop', '--allow', 'manage,read,write:orders'], { encoding: 'utf8' });
	// Node reads extra certificate authorities only at startup.
	const program = `
		import { Quire } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)};
		const address = ${JSON.stringify(broker.address)};
		const quire = new Quire(address, { token: async () => process.env.TOKEN });
		await quire.create('orders');
		await quire.topic('orders').append({ value: 'a book' });
		const codes = [];
		for (const [token, name] of [[process.env.TOKEN, 'others'], ['nobody', 'orders'], [undefined, 'orders']]) {
			await new Quire(address, token === undefined ? {} : { token }).create(name).catch((e) => codes.push(e.code));
		}
		console.log(codes.join(' '));`;
	const env = { ...process.env, NODE_EXTRA_CA_CERTS: ca, TOKEN: text.slice('quire://'.length, text.indexOf('@')) };
	const output = execFileSync(process.execPath, ['--input-type=module', '--eval', program], { env, encoding: 'utf8' });
	assert.equal(output, 'not_permitted login_needed login_needed\n');
});

/** Returns the first n items of an endless iterable. */
async function take(n, from, of = (r) => r.text) {
	const list = [];
	for await (const r of from) {
		if (list.push(of(r)) === n) break;
	}
	return list;
}

test('records are stored once and in order across a broker crash', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address);
	assert.equal(await quire.create('orders'), true);
	assert.equal(await quire.create('orders'), false);
	const topic = quire.topic('orders');
	const producer = topic.producer();
	const written = some(3000);
	const reading = take(written.length, topic.read());
	const appended = written.slice(0, 1000).map((r) => producer.append(r));
	await Promise.all(appended);
	const rest = written.slice(1000).map((r) => producer.append(r));
	await broker.kill();
	await broker.start();
	await Promise.all(rest);
	await producer.close();
	const read = await reading;
	for (let key = 0; key < 7; key++) {
		const of = (list) => list.filter((v) => Number(v.slice(1)) % 7 === key);
		assert.deepEqual(of(read), of(written.map((r) => r.value)));
	}
	await assert.rejects(producer.append({ value: 'late' }), { code: 'canceled' });
});

test('a read stops at the end, resumes from its cursor and filters by key', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address);
	await quire.create('t');
	const topic = quire.topic('t');
	await topic.append({ key: 'a', value: { id: 7 }, headers: { from: 'test' } });
	await topic.append({ key: new Uint8Array([0xff]), value: new Uint8Array([1, 0xfe]) });
	const reading = topic.read({ untilEnd: true });
	const records = await collect(reading);
	assert.deepEqual(records[0].json(), { id: 7 });
	assert.equal(records[0].headers.from, 'test');
	assert.ok(Date.now() - records[0].appendTime < 60_000);
	assert.deepEqual(records[1].key, new Uint8Array([0xff]));
	assert.deepEqual(records[1].value, new Uint8Array([1, 0xfe]));
	await topic.append({ key: 'a', value: 'more' });
	assert.deepEqual(await take(1, topic.read({ from: reading.cursor })), ['more']);
	assert.deepEqual(await take(2, topic.read({ key: 'a' })), ['{"id":7}', 'more']);
	const stop = new AbortController();
	setTimeout(() => stop.abort(new Error('enough')), 50);
	await assert.rejects(take(9, topic.read({ signal: stop.signal })), /enough/);
});

test('a group redelivers uncommitted records across a broker crash', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address);
	await quire.create('t');
	const topic = quire.topic('t');
	const producer = topic.producer();
	await Promise.all(some(50).map((r) => producer.append(r)));
	const first = await take(20, topic.group('g', { max: 10 }));
	await broker.kill();
	const second = take(40, topic.group('g', { max: 10 }));
	await broker.start();
	const all = new Set([...first, ...(await second)]);
	assert.equal(all.size, 50);
});

test('a queue delivers a job until it is settled', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address);
	await quire.create('t');
	const topic = quire.topic('t');
	for (const value of ['b', 'a']) await topic.append({ value });
	const seen = [];
	for await (const job of topic.queue('q')) {
		seen.push(`${job.text}${job.attempt}`);
		if (job.text === 'a' && job.attempt === 1) await job.nack({ reason: 'again' });
		if (job.text === 'b') await job.reject('bad');
		if (seen.length === 3) break; // The last job returns to the queue.
	}
	assert.deepEqual(seen, ['b1', 'a1', 'a2']);
	const [last] = await topic.queue('q').claim(1, 10);
	assert.equal(last.text, 'a');
	await last.ack();
	await assert.rejects(topic.queue('q').settle({ ack: ['rubbish'] }), QuireError);
});

test('caches and counters keep acknowledged writes across a broker crash', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire([broker.address, await brokenAddress(t)]);
	await quire.create('sessions', 'cache');
	await quire.create('visits', 'counter');
	const cache = quire.cache('sessions');
	const version = await cache.put('../ada', { name: 'Ada' });
	await assert.rejects(cache.put('../ada', 'x', { ifAbsent: true }), { code: 'condition_failed' });
	const next = await cache.put('../ada', 'online', { ifVersion: version, ttl: '1h' });
	assert.notEqual(next, version);
	const counter = quire.counter('visits');
	assert.equal(await counter.add('home', 2), 2n);
	await broker.kill();
	await broker.start();
	assert.equal((await cache.get('../ada')).text, 'online');
	assert.equal(await counter.add('home', 2n ** 60n), 2n ** 60n + 2n);
	assert.deepEqual(await take(1, cache.scan('..'), (e) => e.key), ['../ada']);
	await cache.delete('../ada');
	assert.equal(await cache.get('../ada'), undefined);
});

test('errors have a code and a hint', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address, { patience: 300 });
	await assert.rejects(quire.topic('none').append({ value: 'x' }), (e) => e.code === 'topic_not_found' && /create it/.test(e.hint));
	assert.throws(() => quire.topic('t').producer().append({ value: undefined }), TypeError);
	await broker.kill();
	await assert.rejects(quire.create('t'), { code: 'unavailable' });
});
