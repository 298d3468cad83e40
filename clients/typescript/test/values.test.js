import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';

import { Quire, QuireRecord } from '../dist/index.js';
import { collect, lines, mockClient, startBroker } from './support.js';

test('every kind of binary data is stored as its bytes', async (t) => {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('log');
	await quire.create('cache', 'cache');
	const { buffer } = new TextEncoder().encode('..data..');
	const values = [buffer.slice(2, 6), new DataView(buffer, 2, 4), new Uint16Array(buffer, 2, 2), Buffer.from('data'), runInNewContext('Uint8Array.of(100, 97, 116, 97).buffer')];
	for (const value of values) {
		await quire.topic('log').append({ value });
		await quire.cache('cache').put('k', value);
		assert.equal((await quire.cache('cache').get('k')).text, 'data');
	}
	const records = await collect(quire.topic('log').read({ untilEnd: true }));
	assert.deepEqual(records.map((record) => record.text), values.map(() => 'data'));
});

test('values that JSON would empty are rejected before sending', async () => {
	const { quire, requests } = mockClient(() => lines());
	for (const value of [new Blob(['x']), new Map([[1, 2]]), new Set([1]), Promise.resolve(1), { file: new ArrayBuffer(1) }, [new Blob(['x'])], undefined, 1n]) {
		await assert.rejects(quire.topic('t').append({ value }), TypeError);
		await assert.rejects(quire.cache('t').put('k', value), TypeError);
	}
	await assert.rejects(quire.topic('t').append({ key: 7, value: 'x' }), /a key must be a string or binary data, got Number/);
	assert.equal(requests.length, 0);
});

test('plain data is stored as JSON', async () => {
	const { quire, requests } = mockClient(() => lines({ version: 'v1' }));
	await quire.cache('t').put('k', { empty: {}, list: [], instance: new (class {})(), at: new Date(0), none: null });
	assert.equal(requests[0].body, '{"empty":{},"list":[],"instance":{},"at":"1970-01-01T00:00:00.000Z","none":null}');
});

test('a message ID header can be read by name but is not copied', async () => {
	const record = new QuireRecord({ key: null, value: 'v', headers: { trace: '17', 'quire-message-id': 'order-1' } });
	assert.equal(record.headers['quire-message-id'], 'order-1');
	const { quire, requests } = mockClient(() => lines({ records: 1 }));
	await quire.topic('t').append({ value: 'v', headers: { ...record.headers } });
	await quire.topic('t').append(record);
	await quire.topic('t').append({ value: 'v', headers: { 'quire-message-id': 'chosen' } });
	assert.deepEqual(requests.map(({ body }) => JSON.parse(body).headers), [{ trace: '17' }, { trace: '17' }, { 'quire-message-id': 'chosen' }]);
});

test('arguments that HTTP would alter are rejected before sending', async () => {
	const { quire, requests } = mockClient(() => lines());
	for (const messageId of ['', ' a', '"a"', 'a\nb', 'é'.repeat(128), 7]) {
		await assert.rejects(quire.counter('t').add('k', 1, { messageId }), { code: 'invalid_argument', unknown: false });
	}
	await assert.rejects(quire.counter('t').add('k', 1.5), { code: 'invalid_argument' });
	await assert.rejects(quire.cache('t').put('k', 'v', { ifVersion: '' }), { code: 'invalid_argument' });
	await assert.rejects(quire.topic('t').append({ value: 'v', delay: 'soon' }), { code: 'invalid_argument' });
	assert.throws(() => quire.topic('t').queue('..'), { code: 'invalid_name' });
	assert.equal(requests.length, 0);
});

test('records of a counter have exact deltas and sums', async (t) => {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('t', 'counter');
	const large = 2n ** 60n + 1n;
	await quire.counter('t').add('k', large);
	await quire.counter('t').add('k', -3);
	const records = await collect(quire.topic('t').read({ untilEnd: true }));
	assert.deepEqual(records.map(({ delta, sum }) => [delta, sum]), [[large, large], [-3n, large - 3n]]);
});
