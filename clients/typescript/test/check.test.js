import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Quire } from '../dist/index.js';
import { collect, lines, mockClient } from './support.js';

test('an argument of the wrong type is rejected by name, before any request', async () => {
	const { quire, requests } = mockClient(() => lines());
	const [topic, cache, counter, tx] = [quire.topic('t'), quire.cache('c'), quire.counter('n'), quire.transaction()];
	const handler = () => {};
	for (const [name, call] of [
		['delay', () => topic.append({ value: 'a', delay: 5000 })],
		['delay', () => topic.appendIf({ value: 'a', delay: 5000 }, { ifAbsent: true })],
		['delay', () => topic.producer().append({ value: 'a', delay: new Date(NaN) })],
		['delay', () => tx.append('t', { value: 'a', delay: true })],
		['delay', () => topic.queue('q').settle({ nack: ['r'], delay: 5 })],
		['time', () => topic.append({ value: 'a', time: Date.now() })],
		['headers', () => topic.append({ value: 'a', headers: new Map([['a', 'b']]) })],
		['the record', () => topic.append('a')],
		['the name', () => quire.topic(undefined)],
		['the topic', () => tx.put(cache, 'k', 'v')],
		['the options', () => cache.put('k', 'v', '30m')],
		['ttl', () => cache.put('k', 'v', { ttl: 60 })],
		['ttl', () => cache.touch('k')],
		['ttl', () => tx.add('n', 'k', 1, { ttl: 60 })],
		['ifAbsent', () => cache.put('k', 'v', { ifAbsent: 'true' })],
		['ifVersion', () => cache.delete('k', { ifVersion: 3 })],
		['tx', () => cache.get('k', { tx: {} })],
		['delta', () => counter.add('k', 'many')],
		['from', () => topic.read({ from: Date.now() })],
		['from', () => topic.group('g', { from: 0 })],
		['untilEnd', () => topic.read({ untilEnd: 'false' })],
		['signal', () => cache.get('k', { signal: new AbortController() })],
		['onGap', () => collect(cache.watch({ onGap: true }))],
		['session', () => topic.group('g', { session: 30_000 })],
		['max', () => topic.group('g', { max: '10' })],
		['lease', () => topic.queue('q', { lease: 30 })],
		['consumer', () => topic.queue('q', { consumer: 7 })],
		['waitSeconds', () => topic.queue('q').claim(1, '5s')],
		['ids', () => topic.queue('q').redrive('d1')],
		['the handler', () => topic.queue('q').process({ concurrency: 2 })],
		['concurrency', () => topic.queue('q').process(handler, { concurrency: '2' })],
		['timeout', () => topic.queue('q').process(handler, { timeout: 5000 })],
		['shutdownTimeout', () => topic.group('g').process(handler, { shutdownTimeout: '0' })],
		['the settings', () => quire.create('t', 'log', 'key_index')],
		['requestTimeout', () => new Quire('broker.test', { requestTimeout: '5s' })],
		['addresses', () => new Quire({ token: 'a.b' })],
	]) {
		await assert.rejects(async () => call(), { code: 'invalid_argument', message: new RegExp(`^${name} `) }, String(call));
	}
	assert.deepEqual([requests.length, tx.size], [0, 0]);
});

test('null leaves an option unset, and a duration may be the number 0', async () => {
	const { quire, requests } = mockClient(() => lines({ version: 'v1', records: 1 }));
	await quire.cache('c').put('k', 'v', { ttl: null, signal: null });
	await quire.cache('c').touch('k', 0);
	assert.deepEqual(requests.map(({ url }) => url.searchParams.get('ttl')), [null, '0']);
	quire.transaction().append('t', { value: 'a', delay: null, time: null, headers: null });
});
