// The requests that a worker sends when it stops, claims ahead, or ends a failed attempt.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { QuireError, RejectError, RetryLaterError } from '../dist/index.js';
import { formatDuration } from '../dist/time.js';
import { event, fetchFailure, lines, mockQueue, problem } from './support.js';

const never = () => new Promise(() => {});
const isClaim = ({ url }) => url.pathname.endsWith('/claim');
const isEnd = ({ url }) => url.pathname.endsWith('/claims/end');
const isCommit = ({ url }) => url.pathname.endsWith('/commit');
const aborted = (signal) => new Promise((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', resolve)));
const rejection = (detail) => problem(400, { code: 'invalid_argument', detail });

/** Runs a handler on one job of a mock queue, and returns the verdicts and the reported errors. */
async function processOne(handler, respond, options = {}) {
	const { queue, verdicts } = mockQueue(1, respond);
	const stop = new AbortController();
	const errors = [];
	await queue.process((job) => (stop.abort(), handler(job)), { signal: stop.signal, onError: (error) => errors.push(error), ...options });
	return { verdicts, errors };
}

const workerForms = {
	process: (quire, signal) => quire.topic('t').queue('q').process(assert.fail, { signal }),
	'a loop': (quire, signal) => assert.rejects(quire.topic('t').queue('q', { signal })[Symbol.asyncIterator]().next(), { name: 'AbortError' }),
};

for (const [form, run] of Object.entries(workerForms)) {
	test(`${form} ends its claim until it returns, and releases its jobs`, async () => {
		const stop = new AbortController();
		const claim = event();
		let ends = 0;
		const { quire, verdicts, requests } = mockQueue(0, (request) => {
			if (isClaim(request)) return (stop.abort(), claim);
			if (isEnd(request) && ++ends === 2) claim.fire(lines({ type: 'record', receipt: 'late' }));
		});
		await run(quire, stop.signal);
		assert.deepEqual(verdicts, [{ release: ['late'] }]);
		assert.equal(JSON.parse(requests.find(isEnd).body).worker, requests.find(isClaim).url.searchParams.get('worker'));
	});
}

const unendableClaims = {
	'rejects the worker ID': ({ url }) => url.searchParams.has('worker') && rejection('unknown query parameter "worker"'),
	'cannot end claims': (request) => isEnd(request) && problem(501, { code: 'not_supported' }),
};

for (const [lack, respond] of Object.entries(unendableClaims)) {
	test(`a worker cancels its claim if the broker ${lack}`, { timeout: 60_000 }, async () => {
		const stop = new AbortController();
		const { queue } = mockQueue(0, (request) => respond(request) || (stop.abort(), never()), { requestTimeout: 600_000 });
		await queue.process(assert.fail, { signal: stop.signal });
	});
}

test('a worker that stops during an outage does not claim again', async () => {
	const stop = new AbortController();
	const { queue, requests } = mockQueue(0, () => Promise.reject(fetchFailure('ECONNREFUSED')), { onRetry: () => stop.abort() });
	await queue.process(assert.fail, { signal: stop.signal });
	assert.equal(requests.filter(isClaim).length, 1);
});

test('a worker claims ahead of its acknowledgements, up to twice its concurrency', async () => {
	const stop = new AbortController();
	const [sent, acks] = [event(), event()];
	let [handled, pending] = [0, 0];
	const { queue, requests } = mockQueue(100, ({ body }) => body?.includes('"ack"') && (++pending === 4 && sent.fire(), acks.then(() => lines({}))));
	const working = queue.process(() => handled++, { concurrency: 2, signal: stop.signal });
	await sent;
	await new Promise(setImmediate);
	const claimed = requests.filter(isClaim).reduce((sum, { url }) => sum + Number(url.searchParams.get('max')), 0);
	assert.deepEqual([handled, claimed], [4, 4]);
	stop.abort();
	acks.fire();
	await working;
});

test('a job with effects keeps its slot until they have committed', async () => {
	const stop = new AbortController();
	const [sent, commit] = [event(), event()];
	const { queue, requests } = mockQueue(2, (request) => isCommit(request) && (sent.fire(), commit));
	const working = queue.process((job) => job.tx.add('sums', 'k'), { signal: stop.signal });
	await sent;
	await new Promise(setImmediate);
	assert.equal(requests.filter(isClaim).length, 1);
	stop.abort();
	commit.fire(lines({ repeated: false }));
	await working;
});

test('a canceled job is noticed long before its lease ends, and released after its handler', { timeout: 60_000 }, async () => {
	const respond = ({ body }) => body?.includes('"extend"') && problem(409, { code: 'stale_receipt' });
	const { verdicts } = await processOne((job) => aborted(job.signal), respond, { lease: '1h', logger: { warn() {} } });
	assert.deepEqual(verdicts, [{ release: ['r1'] }]);
});

test('a setup error releases the job and stops the worker, whoever sent the commit', async () => {
	for (const finish of [() => {}, (job) => job.ack()]) {
		const { queue, verdicts } = mockQueue(1, (request) => isCommit(request) && problem(404, { code: 'topic_not_found' }));
		await assert.rejects(queue.process((job) => (job.tx.add('missing', 'k'), finish(job))), { code: 'topic_not_found' });
		assert.deepEqual(verdicts, [{ release: ['r1'] }]);
	}
});

test('a failure leaves the delay to the queue, unless the handler names one or the broker is older', async () => {
	const fail = () => Promise.reject(new Error('failed'));
	const older = ({ body }) => body?.includes('default_delay') && rejection('json: unknown field "default_delay"');
	assert.deepEqual((await processOne(fail)).verdicts, [{ nack: ['r1'], reason: 'failed', default_delay: '1000ms' }]);
	assert.deepEqual((await processOne(fail, older)).verdicts, [{ nack: ['r1'], reason: 'failed', delay: '1000ms' }]);
	assert.deepEqual((await processOne((job) => job.nack())).verdicts, [{ nack: ['r1'], default_delay: '1s' }]);
	assert.deepEqual((await processOne((job) => job.nack({ delay: '5m' }))).verdicts, [{ nack: ['r1'], delay: '5m' }]);
});

test('a snooze takes a duration, milliseconds or a time, also if the wait has ended', async (t) => {
	t.mock.method(Date, 'now', () => 1_000_000);
	const delays = [['10m', 600_000], [2500, 2500], [0.5, 1], [0, 1], ['0s', 1], [-5, 1], [new Date(1_060_000), 60_000], [new Date(0), 1]];
	for (const [delay, ms] of delays) {
		assert.deepEqual((await processOne((job) => job.snooze(delay))).verdicts, [{ snooze: ['r1'], delay: `${ms}ms` }]);
	}
	for (const delay of [NaN, Infinity, new Date(NaN), '10', undefined]) {
		assert.equal((await processOne((job) => job.snooze(delay))).errors[0].code, 'invalid_argument');
	}
});

const withEffects = (finish) => (job) => {
	job.tx.add('done', 'k');
	job.failureTx.add('failed', 'k');
	return finish(job);
};

test('each verdict commits its own transaction', async () => {
	const endings = [
		['ack', 'done', () => {}],
		['nack', 'failed', () => Promise.reject(new Error('failed'))],
		['nack', 'failed', (job) => job.nack()],
		['nack', 'failed', (job) => aborted(job.signal), { timeout: '1ms' }],
		['reject', 'failed', () => Promise.reject(new RejectError('bad'))],
		['snooze', 'failed', (job) => job.snooze('1m')],
		['release', undefined, (job) => job.release()],
	];
	for (const [verdict, topic, finish, options] of endings) {
		const { verdicts } = await processOne(withEffects(finish), undefined, options);
		assert.deepEqual(verdicts.map((sent) => [sent[verdict], sent.effects?.map(({ add }) => add)]), [[['r1'], topic && [topic]]]);
	}
});

test('a failure whose effects are rejected is sent without them, and reported', async () => {
	const older = (request) => isCommit(request) && rejection('invalid request body: json: unknown field "reject"');
	for (const finish of [() => Promise.reject(new RejectError('bad')), (job) => job.reject('bad')]) {
		const { verdicts, errors } = await processOne(withEffects(finish), older);
		const reason = `the failure transaction was rejected (${errors.at(-1).detail}): bad`;
		assert.deepEqual([verdicts, errors.at(-1).code], [[{ reject: ['r1'], reason }], 'not_supported']);
	}
});

test('a failure waits through a quota, and sends nothing after a failed condition', async () => {
	const stop = new AbortController();
	const responses = [problem(507, { code: 'quota' }), problem(412, { code: 'condition_failed' })];
	const { queue, verdicts, requests } = mockQueue(1, (request) => isCommit(request) && responses.shift());
	await queue.process(withEffects(() => Promise.reject(new Error('failed'))), { signal: stop.signal, onWait() {}, onError: () => stop.abort() });
	const [first, second] = requests.filter(isCommit);
	assert.deepEqual([verdicts, second.body], [[], first.body]);
});

test("a reason is the message alone, up to a limit, and has Go's durations", async () => {
	const reasonOf = async (error) => (await processOne(() => Promise.reject(error))).verdicts[0].reason;
	assert.equal(await reasonOf(new QuireError('not_permitted', 'no access', 'ask for it')), 'no access');
	assert.equal(await reasonOf(new TypeError('x'.repeat(1 << 20))), 'x'.repeat(2048));
	assert.deepEqual([200, 1500, 90_000, 3_600_000, 90_000_500].map(formatDuration), ['200ms', '1.5s', '1m30s', '1h0m0s', '25h0m0.5s']);
});

test('a wait is logged with its topic, queue, job and cause', async () => {
	const stop = new AbortController();
	const logged = [];
	const logger = { warn: (message) => (logged.push(message), stop.abort()) };
	await mockQueue(1).queue.process(() => Promise.reject(new RetryLaterError('db down')), { signal: stop.signal, logger });
	assert.deepEqual(logged, ['quire: the worker of queue q of topic t is waiting and will try job j1 again: db down']);
});

test('a failure is logged on one line, with its origin and without terminal escapes', async () => {
	const logged = [];
	const logger = { warn: (message) => logged.push(message) };
	await processOne(() => Promise.reject(new Error('a\nb\x1b[2J\x9b')), undefined, { logger });
	assert.equal(logged.length, 1);
	assert.match(logged[0], /^quire: attempt 1 of job j1 failed: a\\nb\\u001b\[2J\\u009b \[at .*process\.test\.js:\d+:\d+\)?\]$/);
});
