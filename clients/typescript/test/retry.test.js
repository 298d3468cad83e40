import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';

import { collect, fetchFailure, lines, mockClient, problem } from './support.js';

const refused = () => Promise.reject(fetchFailure('ECONNREFUSED'));
const reset = () => Promise.reject(fetchFailure('ECONNRESET'));
const never = () => new Promise(() => {});

test('a write that never connected has a known outcome', async () => {
	const { quire } = mockClient(refused, { retryTimeout: 0 });
	await assert.rejects(quire.cache('t').put('k', 'v'), { code: 'unavailable', unknown: false, message: /ECONNREFUSED/ });
});

test('a canceled write reports whether it was sent', async () => {
	const stop = new AbortController();
	const { quire, requests } = mockClient(() => (stop.abort(), never()));
	await assert.rejects(quire.cache('t').put('k', 'v', { signal: stop.signal }), { code: 'canceled', unknown: true });
	await assert.rejects(quire.cache('t').put('k', 'v', { signal: stop.signal }), { code: 'canceled', unknown: false });
	assert.equal(requests.length, 1);
	assert.equal(requests[0].signal.aborted, true);
});

test('deleting a topic is not retried after an ambiguous failure', async () => {
	const { quire, requests } = mockClient((request, i) => (i === 0 ? refused() : reset()));
	await assert.rejects(quire.delete('t'), { unknown: true });
	assert.equal(requests.length, 2);
});

test('concurrent failures move to the next broker only once', async () => {
	const { quire, requests } = mockClient(({ url }) => (url.host === 'a.test' ? refused() : lines()), {}, 'a.test,b.test');
	await Promise.all([collect(quire.topics()), collect(quire.topics())]);
	assert.deepEqual(requests.map(({ url }) => url.host), ['a.test', 'a.test', 'b.test', 'b.test']);
});

test('a live read fails if no broker has ever responded', async () => {
	const { quire } = mockClient(refused, { retryTimeout: 0 });
	await assert.rejects(collect(quire.topic('t').read()), { code: 'unavailable' });
});

test('calls that share a signal add one listener', async () => {
	const stop = new AbortController();
	const { quire } = mockClient(never);
	const reads = Array.from({ length: 20 }, () => collect(quire.topic('t').read({ signal: stop.signal })));
	assert.equal(getEventListeners(stop.signal, 'abort').length, 1);
	stop.abort(new Error('shutdown'));
	await Promise.all(reads.map((read) => assert.rejects(read, /shutdown/)));
});

test('a shortened duplicate window is reported', async () => {
	const reports = [];
	const respond = () => new Response('{"records":1,"version":"v1"}\n', { headers: { 'Quire-Duplicate-Window': '45' } });
	const { quire } = mockClient(respond, { onShortDuplicateWindow: (...report) => reports.push(report) });
	await quire.topic('log').append({ value: 'v' });
	await quire.cache('cache').put('k', 'v');
	assert.deepEqual(reports, [['log', 45], ['cache', 45]]);
});

test('a producer blames only the record that fails alone', async () => {
	const stored = [];
	const { quire } = mockClient(({ body }) => {
		const values = body.trim().split('\n').map((line) => JSON.parse(line).value);
		if (values.includes('bad')) return problem(400, { code: 'invalid_argument', line: 1, records: 0 });
		stored.push(...values);
		return lines({ records: values.length });
	});
	const values = Array.from({ length: 100 }, (_, i) => (i === 70 ? 'bad' : `v${i}`));
	const producer = quire.topic('t').producer();
	const outcomes = await Promise.allSettled(values.map((value) => producer.append({ value })));
	assert.deepEqual(values.filter((_, i) => outcomes[i].status === 'rejected'), ['bad']);
	assert.deepEqual(stored, values.toSpliced(70, 1));
});

test('a producer does not acknowledge records by a count that reaches past the failed line', async () => {
	const { quire } = mockClient(() => problem(507, { code: 'quota', line: 2, records: 2 }));
	const producer = quire.topic('t').producer();
	const outcomes = await Promise.all(['a', 'b', 'c'].map((value) => producer.append({ value }).then(() => 'ok', (error) => error.unknown)));
	assert.deepEqual(outcomes, ['ok', true, true]);
});
