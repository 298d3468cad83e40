import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Quire } from '../dist/index.js';
import { collect, lines, mockClient, problem, startBroker } from './support.js';

async function newQueue(t, settings = { max_attempts: 5 }) {
	const quire = new Quire((await startBroker(t)).address);
	await quire.create('t');
	const topic = quire.topic('t');
	const queue = topic.queue('q', { consumer: 'w1' });
	await queue.configure(settings);
	return { quire, topic, queue };
}

test('a job can be followed by its ID from delayed to dead', async (t) => {
	const { topic, queue } = await newQueue(t);
	const due = new Date(Date.now() + 3_600_000);
	const id = await topic.appendWithId({ value: 'a', delay: due, messageId: 'm' });
	assert.equal(await topic.appendWithId({ value: 'again', messageId: 'm' }), id);
	const delayed = await queue.jobStatus(id);
	assert.deepEqual([delayed.id, delayed.state, delayed.canceled], [id, 'delayed', false]);
	assert.ok(Math.abs(delayed.due - due) < 1000);

	assert.equal((await queue.runJob(id)).state, 'waiting');
	const [job] = await queue.claim(1, 20);
	const leased = await queue.jobStatus(job.id);
	assert.deepEqual([leased.id, leased.state, leased.attempts, leased.consumer], [id, 'leased', 1, 'w1']);
	assert.ok(leased.leaseEnds > new Date());

	await job.reject('no such address');
	let dead;
	do dead = await queue.jobStatus(id);
	while (dead.state === 'dead' && dead.deadLetter === '');
	const [letter] = await collect(queue.deadLetters());
	assert.deepEqual([dead.state, dead.reason, dead.deadLetter, dead.died], ['dead', 'no such address', letter.id, letter.died]);
	await assert.rejects(queue.cancelJob(id), { code: 'condition_failed', reason: 'job_dead' });
});

test('an invalid or foreign ID is rejected', async (t) => {
	const { quire, queue } = await newQueue(t);
	await quire.create('other');
	await assert.rejects(queue.cancelJob(await quire.topic('other').appendWithId({ value: 'a' })), { code: 'record_not_found' });
	for (const id of ['', '..', 'a/b', 'nonsense', undefined]) {
		await assert.rejects(queue.cancelJob(id), { code: 'invalid_argument' });
	}
});

test('the counts tell the kinds of waiting apart', async (t) => {
	const { topic, queue } = await newQueue(t, { order: 'key' });
	for (const key of ['a', 'a', 'b', 'd']) await topic.append({ key, value: key });
	await topic.append({ key: 'c', value: 'c', delay: '1h' });
	const [failed, job] = await queue.claim(10);
	await failed.nack({ delay: '1h' });
	await assert.rejects(job.snooze('soon'), { code: 'invalid_argument' });
	await queue.settle({ snooze: [job.receipt], delay: '1h' });
	assert.deepEqual(await queue.claim(10), []);
	const { ready, leased, delayed, retrying, blocked } = (await queue.describe()).counts;
	assert.deepEqual({ ready, leased, delayed, retrying, blocked }, { ready: 0, leased: 1, delayed: 2, retrying: 1, blocked: 1 });
});

test('a queue can be paused, diagnosed, resumed and purged', async (t) => {
	const { topic, queue } = await newQueue(t);
	for (const value of ['a', 'b', 'c']) await topic.append({ value });
	await queue.pause();
	assert.deepEqual(await queue.claim(), []);
	const { cause, what, do: remedy } = await queue.why();
	assert.deepEqual([cause, typeof what, typeof remedy], ['paused', 'string', 'string']);
	await queue.resume();
	const [job] = await queue.claim(1, 20);
	await job.ack();
	assert.equal((await queue.purge({ dryRun: true })).skipped, 2);
	assert.equal((await queue.purge()).skipped, 2);
	assert.deepEqual(await queue.claim(), []);
});

test('dead letters can be redriven and discarded by reason', async (t) => {
	const { topic, queue } = await newQueue(t);
	for (const value of ['full', 'gone', 'full']) await topic.append({ value });
	for (let i = 0; i < 3; i++) await queue.claim(1, 20).then(([job]) => job.reject(job.text));
	while ((await collect(queue.deadLetters())).length < 3);
	assert.deepEqual([await queue.redriveByReason('ful'), await queue.redriveByReason('full'), await queue.discardByReason('gone')], [0, 2, 1]);
	assert.equal((await queue.claim(1, 20))[0].text, 'full');
});

test('a redrive by reason follows the cursor', async () => {
	const { quire, requests } = mockClient((request, i) => lines(i === 0 ? { settled: 5, cursor: 'c' } : { settled: 2 }));
	assert.equal(await quire.topic('t').queue('q').redriveByReason('x', { allReaders: true }), 7);
	assert.deepEqual(JSON.parse(requests[1].body), { reason: 'x', all_readers: true, from: 'c' });
});

for (const settings of [{ max_concurrency: 2 }, { max_rate: '2/h' }]) {
	test(`${Object.keys(settings)} limits claims`, async (t) => {
		const { topic, queue } = await newQueue(t, settings);
		for (const value of ['a', 'b', 'c']) await topic.append({ value });
		assert.equal((await queue.claim(10)).length, 2);
		assert.deepEqual(await queue.claim(10), []);
	});
}

const rejection = (detail) => problem(400, { code: 'invalid_argument', detail });

test('the rejections of released brokers become not_supported', async () => {
	const calls = [
		[(topic) => topic.appendWithId({ value: 'a' }), 'unknown query parameter "ids": this route accepts header, time, delay, key, key64'],
		[(topic) => topic.queue('q').jobStatus('i'), 'route /v1/topics/t/queues/q/jobs/i not found'],
		[(topic) => topic.queue('q').cancelJob('i'), 'there is no route /v1/topics/t/queues/q/jobs/i/cancel'],
		[(topic) => topic.queue('q').settle({ snooze: ['r'], delay: '1s' }), 'the body is not as it has to be: json: unknown field "snooze"'],
		[(topic) => topic.queue('q').configure({ max_rate: 1 }), 'unknown queue setting "max-rate": valid settings are max-attempts, order and backoff'],
		[(topic) => topic.queue('q').configure({ max_concurrency: 1 }), 'a queue has no setting "max-concurrency", but max-attempts, order and backoff'],
	];
	for (const [call, detail] of calls) {
		await assert.rejects(call(mockClient(() => rejection(detail)).quire.topic('t')), { code: 'not_supported', unknown: false, message: /upgrade/ });
	}
	const { quire } = mockClient(() => rejection('unknown queue setting "max-rat"'));
	await assert.rejects(quire.topic('t').queue('q').configure({ max_rat: 1 }), { code: 'invalid_argument' });
});

test('an append whose response has no ID is reported as stored, and not repeated', async () => {
	const { quire, requests } = mockClient(() => lines({ records: 1 }));
	await assert.rejects(quire.topic('t').appendWithId({ value: 'a' }), { code: 'not_supported', records: 1, message: /was appended/ });
	assert.equal(requests.filter(({ method }) => method === 'POST').length, 1);
});

test('a job that an older broker cannot snooze fails with that reason', async () => {
	const stop = new AbortController();
	const { quire, requests } = mockClient(({ url, body }) => {
		if (url.pathname.endsWith('/claim')) return lines({ type: 'record', receipt: 'r' });
		return body?.includes('"snooze"') ? rejection('invalid request body: json: unknown field "snooze"') : lines({ settled: 1 });
	});
	await quire.topic('t').queue('q').process((job) => job.snooze('1m'), { signal: stop.signal, onError: () => stop.abort() });
	assert.match(requests.map(({ body }) => body).join('\n'), /"nack":\["r"\].*does not support snoozing/);
});
