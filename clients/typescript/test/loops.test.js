import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Quire, QuireError, RejectError } from '../dist/index.js';
import { EventParser } from '../dist/sse.js';
import { collect, lines, mockClient, problem, startBroker } from './support.js';

const change = (id, data) => `${id ? `id: ${id}\n` : ''}event: change\ndata: ${JSON.stringify(data)}\n\n`;

test('events are parsed the same wherever the stream is split', () => {
	const text = 'retry: 2000\n: comment\n\nid: c1\r\n\r\nevent: change\ndata:  two\ndata:lines\n\nevent: change\ndata: cut';
	for (let i = 0; i <= text.length; i++) {
		const parser = new EventParser();
		assert.deepEqual([...parser.push(text.slice(0, i)), ...parser.push(text.slice(i))], [
			{ id: 'c1', type: '', data: '' },
			{ id: undefined, type: 'change', data: ' two\nlines' },
		]);
	}
});

test('a retained watch takes a new snapshot after a gap', async () => {
	const snapshot = change('', { type: 'resync-begin' }) + change('', { type: 'resync-end' });
	const gap = 'id: c2\nevent: gap\ndata: {"type":"gap","reason":"retention","records":3}\n\n';
	const deleted = 'event: error\ndata: {"code":"topic_not_found"}\n\n';
	const { quire, requests } = mockClient((request, i) => new Response([`${snapshot}id: c1\n\n`, gap, snapshot + deleted][i]));
	const seen = [];
	await assert.rejects(async () => {
		for await (const { type } of quire.cache('t').watch({ retained: true, onGap: (g) => seen.push(g.reason) })) seen.push(type);
	}, { code: 'topic_not_found' });
	assert.deepEqual(seen, ['resync-begin', 'resync-end', 'retention', 'resync-begin', 'resync-end']);
	assert.deepEqual(requests.map(({ headers }) => headers['Last-Event-ID']), [undefined, 'c1', undefined]);
});

test('a silent event stream is reconnected', async (t) => {
	t.mock.timers.enable({ apis: ['setTimeout'] });
	const { quire, requests } = mockClient((request, i) => new Response(i === 0 ? new ReadableStream() : change('c1', { type: 'put', key: 'k', value: 'v' })));
	const watch = quire.cache('t').watch();
	const first = watch.next();
	while (requests.length < 2) {
		await new Promise(setImmediate);
		if (requests.length < 2) t.mock.timers.tick(1000);
	}
	assert.equal((await first).value.text, 'v');
	await watch.return();
	assert.deepEqual(requests.map(({ signal }) => signal.aborted), [true, true]);
});

test('a member leaves an older broker without committing its unfinished batch', async () => {
	const { quire, requests } = mockClient(({ url, body }, i) => {
		if (url.pathname.endsWith('/next')) return lines({ type: 'record', value: `r${i}` }, { type: 'cursor', cursor: `m${i}` });
		return 'commit' in JSON.parse(body) ? problem(400, { code: 'invalid_argument' }) : lines();
	});
	for await (const record of quire.topic('t').group('g')) {
		if (record.text === 'r1') break;
	}
	assert.deepEqual(requests.slice(2).map(({ body }) => JSON.parse(body)), [{ done: 'm1', commit: false }, { done: 'm0' }]);
});

test('a member that is fenced during a batch skips the rest of it', async (t) => {
	t.mock.timers.enable({ apis: ['setInterval'] });
	const { quire } = mockClient(({ url }) =>
		url.pathname.endsWith('/next')
			? lines({ type: 'record', value: 'a' }, { type: 'record', value: 'b' }, { type: 'cursor', cursor: 'm' })
			: Promise.reject(new QuireError('member_fenced', 'fenced')),
	);
	const onFenced = (records) => Promise.reject(new Error(`uncommitted: ${records.map((record) => record.text)}`));
	const member = quire.topic('t').group('g', { onFenced })[Symbol.asyncIterator]();
	await member.next();
	t.mock.timers.tick(10_000);
	await new Promise(setImmediate);
	await assert.rejects(member.next(), /uncommitted: a$/);
});

test('a fenced final commit is reported when the loop is stopped', async () => {
	const { quire } = mockClient(({ url }) =>
		url.pathname.endsWith('/next') ? lines({ type: 'record', value: 'a' }, { type: 'cursor', cursor: 'm' }) : problem(409, { code: 'member_fenced', again: true }),
	);
	const stop = new AbortController();
	const uncommitted = [];
	const group = quire.topic('t').group('g', { signal: stop.signal, onFenced: (records) => uncommitted.push(...records) });
	await assert.rejects(async () => {
		for await (const record of group) stop.abort(new Error(`stopped after ${record.text}`));
	}, /stopped after a/);
	assert.deepEqual(uncommitted.map((record) => record.text), ['a']);
});

test('process fails when jobs cannot be claimed', async () => {
	const queue = mockClient(() => problem(404, { code: 'topic_not_found' })).quire.topic('t').queue('q');
	await assert.rejects(queue.process(assert.fail), { code: 'topic_not_found' });
	await assert.rejects(queue.process(assert.fail, { concurrency: 0 }), { code: 'invalid_argument' });
});

test('a job that is delivered again adds to a counter once', async (t) => {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('orders');
	await quire.create('revenue', 'counter');
	await quire.topic('orders').append({ value: 12 });
	const stop = new AbortController();
	await quire.topic('orders').queue('q', { signal: stop.signal }).process(async (job) => {
		await quire.counter('revenue').add('total', job.json(), { messageId: job.id });
		if (job.attempt === 1) await job.nack({ delay: '0' });
		else stop.abort();
	});
	assert.equal(await quire.counter('revenue').get('total', { consistency: 'quorum' }), 12n);
});

test('dead letters can be listed, redriven and discarded', async (t) => {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('t');
	const queue = quire.topic('t').queue('q');
	await queue.configure({ max_attempts: 3 });
	for (const value of ['a', 'b']) await quire.topic('t').append({ value });
	const stop = new AbortController();
	const reject = (job) => {
		if (job.text === 'b') stop.abort();
		throw new RejectError(`bad ${job.text}`);
	};
	await queue.process(reject, { signal: stop.signal, onError: () => {} });
	let letters = [];
	while (letters.length < 2) letters = await collect(queue.deadLetters());
	assert.deepEqual(letters.map(({ record, reason }) => [record.text, reason]), [['a', 'bad a'], ['b', 'bad b']]);
	await queue.discard([letters[0].id]);
	await queue.redrive([letters[1].id], { allReaders: true });
	const [redriven] = await queue.claim(1, 20);
	assert.equal(redriven.text, 'b');
	assert.ok(redriven.originalId && redriven.originalId !== redriven.id);
	assert.deepEqual({ ...redriven.headers }, {});
	await assert.rejects(queue.discard([letters[0].id]), { code: 'dead_letter_not_found', refused: [letters[0].id] });
	assert.equal((await queue.describe()).settings.max_attempts, '3');
	await queue.delete();
	await assert.rejects(queue.describe(), { code: 'reader_not_found' });
});

test('topics and groups can be configured, described and reset', async (t) => {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('t', 'log', { retention_bytes: 1_000_000_000, key_index: true });
	await quire.configure('t', { retention_age: '7d' });
	assert.equal((await quire.describe('t')).settings.retention_age, '7d');
	assert.deepEqual((await collect(quire.topics())).map(({ name }) => name), ['t']);
	const topic = quire.topic('t');
	await topic.append({ key: 'k', value: 'before' });
	const end = await topic.endCursor();
	await topic.append({ key: 'k', value: 'after' });
	const group = topic.group('g');
	const first = async () => {
		for await (const record of group) return record.text;
	};
	assert.equal(await first(), 'before');
	await group.reset(end);
	assert.equal((await group.describe()).lag_records, 1);
	assert.equal(await first(), 'after');
	await group.delete();
	await assert.rejects(group.describe(), { code: 'reader_not_found' });
	await quire.delete('t');
	await assert.rejects(quire.describe('t'), { code: 'topic_not_found' });
});
