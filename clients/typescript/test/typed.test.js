import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';

import * as v from 'valibot';
import { z } from 'zod';

import { defineJob, JobWorker, RejectError, RetryLaterError, traceJobs } from '../dist/index.js';
import { TestBroker, testHandler } from '../dist/testing.js';
import { collect, event, lines, mockClient, mockQueue, problem } from './support.js';

const mails = defineJob('mails', 'sender', z.object({ to: z.string(), copies: z.number().default(1) }));
const receipts = defineJob('receipts', 'printer', z.object({ to: z.string() }));
const ada = { to: 'ada' };

test('jobs flow through two queues of one worker, and a bad payload becomes a dead letter', { timeout: 120_000 }, async (t) => {
	const broker = await TestBroker.start();
	t.after(() => broker.close());
	const quire = broker.client();
	await broker.run('topic', 'create', 'mails');
	await quire.create('receipts');
	await quire.topic('mails').append({ value: { to: 7 } });
	const { id } = await mails.enqueue(quire, ada, { key: 'ada', messageId: 'm' });
	await broker.restart();
	assert.deepEqual(await mails.enqueue(quire, ada, { key: 'ada', messageId: 'm' }), { id, duplicate: true });

	const [printed, failed, stop] = [event(), event(), new AbortController()];
	const logged = [];
	const worker = new JobWorker(quire, { logger: { warn: (message) => logged.push(message) }, onError: (error, job, source) => failed.fire(source) })
		.handle(mails, (job) => receipts.enqueueIn(job.tx, { to: `${job.args.copies} to ${job.args.to} in ${job.id}` }))
		.handle(receipts, (job) => printed.fire(job.args));
	const running = worker.run({ signal: stop.signal });
	assert.deepEqual([await printed, await failed], [{ to: `1 to ada in ${id}` }, { topic: 'mails', queue: 'sender' }]);
	stop.abort();
	await running;
	let letters = [];
	while (letters.length === 0) letters = await collect(quire.topic('mails').queue('sender').deadLetters());
	assert.match(letters[0].reason, /^invalid payload: field "to": .*string/);
	assert.ok(logged.some((line) => line.endsWith(letters[0].reason)));
	await broker.close();
	assert.ok(!existsSync(broker.directory));
});

test('a test broker that cannot start says why', async (t) => {
	await assert.rejects(TestBroker.start('--no-such-flag'), /did not start.*no-such-flag/s);
	const { QUIRE } = process.env;
	t.after(() => (process.env.QUIRE = QUIRE));
	process.env.QUIRE = '/nonexistent/quire';
	await assert.rejects(TestBroker.start(), /install Quire, or set QUIRE/);
});

test('each validator names the field at fault', async () => {
	const schemas = [
		z.object({ lines: z.array(z.object({ zip: z.string() })) }),
		z.object({ lines: z.array(z.object({ zip: z.string().refine(async () => true) })) }),
		v.object({ lines: v.array(v.object({ zip: v.string() })) }),
	];
	for (const job of schemas.map((schema) => defineJob('t', 'q', schema))) {
		assert.deepEqual(await job.decode('{"lines":[{"zip":"1"}]}'), { lines: [{ zip: '1' }] });
		await assert.rejects(job.decode('{"lines":[{"zip":1}]}'), { name: 'RejectError', message: /^invalid payload: field "lines\.0\.zip": ./ });
		await assert.rejects(job.decode('null'), { name: 'RejectError', message: /^invalid payload: (?!field)./ });
		for (const value of ['', '{', Uint8Array.of(34, 255, 34)]) {
			await assert.rejects(job.decode(value), { name: 'RejectError', message: /^invalid payload: not JSON: ./ });
		}
	}
});

test('a producer checks the JSON that the worker will see', async () => {
	const { quire, requests } = mockClient(() => lines({ records: 1, ids: ['i'], duplicate: [true] }));
	const dated = defineJob('t', 'q', z.object({ at: z.date() }));
	await assert.rejects(dated.enqueue(quire, { at: new Date() }), { code: 'invalid_argument', message: /field "at"/ });
	assert.throws(() => mails.enqueueIn(quire.transaction(), {}), { code: 'invalid_argument', message: /field "to"/ });
	assert.equal(requests.length, 0);
	// Without a message ID, a duplicate is the client's own retry.
	assert.deepEqual(await defineJob('t', 'q').enqueue(quire, 'text'), { id: 'i', duplicate: false });
	assert.equal(JSON.parse(requests.at(-1).body).value, '"text"');
});

test('misuse is rejected with invalid_argument', async () => {
	const { quire } = mockQueue(0);
	const stop = new AbortController();
	const worker = new JobWorker(quire).handle(mails, assert.fail);
	const running = worker.run({ signal: stop.signal });
	const calls = [
		[() => defineJob('t', 'q', { parse() {} }), /Standard Schema/],
		[() => mails.enqueue(ada), /a Quire client/],
		[() => mails.enqueueIn(quire, ada), /a Transaction/],
		[() => new JobWorker(quire, { middleware: () => {} }), /array of functions/],
		[() => new JobWorker(quire).handle('mails', assert.fail), /defineJob/],
		[() => new JobWorker(quire).handle(mails, assert.fail).handle(mails, assert.fail), /already has a handler/],
		[() => new JobWorker(quire).run(), /no handler/],
		[() => new JobWorker(quire, { shutdownTimeout: 10 }).handle(mails, assert.fail).run(), /shutdownTimeout/],
		[() => worker.handle(receipts, assert.fail), /already running/],
		[() => worker.run(), /already running/],
	];
	for (const [call, message] of calls) await assert.rejects(async () => call(), { code: 'invalid_argument', message });
	stop.abort();
	await running;
});

test('when one queue fails, the worker stops the others', { timeout: 60_000 }, async () => {
	const { quire } = mockQueue(0, ({ url }) => url.pathname.includes('/receipts/') && problem(404, { code: 'topic_not_found' }));
	await assert.rejects(new JobWorker(quire).handle(mails, assert.fail).handle(receipts, assert.fail).run(), { code: 'topic_not_found' });
});

test('testHandler reports the outcome and the effects that would commit', async () => {
	const run = async (finish, args = ada, options = {}) => {
		const handler = (job) => {
			receipts.enqueueIn(job.tx, { to: job.args.to });
			if (job.lastAttempt) receipts.enqueueIn(job.failureTx, { to: `support, attempt ${job.attempt} of ${job.key}` });
			return finish(job);
		};
		const { outcome, reason, delay, enqueued } = await testHandler(mails, handler, args, options);
		return [outcome, reason, delay, enqueued(receipts)];
	};
	const throwing = (error) => () => Promise.reject(error);
	assert.deepEqual(await run(() => {}), ['ack', '', undefined, [ada]]);
	assert.deepEqual(await run(throwing(new Error('down'))), ['nack', 'down', undefined, []]);
	const last = { attempt: 5, lastAttempt: true, key: 'k' };
	assert.deepEqual(await run(throwing(new Error('down')), ada, last), ['nack', 'down', undefined, [{ to: 'support, attempt 5 of k' }]]);
	assert.deepEqual(await run(throwing(new RejectError('bad'))), ['reject', 'bad', undefined, []]);
	assert.deepEqual(await run(throwing(new RetryLaterError('later'))), ['wait', '', undefined, []]);
	assert.deepEqual(await run((job) => job.snooze('3d')), ['snooze', '', 259_200_000, []]);
	const untilCanceled = (job) => new Promise((resolve) => job.signal.addEventListener('abort', resolve));
	assert.deepEqual(await run(untilCanceled, ada, { timeout: '1ms' }).then(([outcome]) => outcome), 'nack');
	assert.match((await run(assert.fail, { to: 7 }))[1], /^invalid payload: field "to"/);
});

test('a middleware decides the result, unless it forgets to await next', async () => {
	const outcomeWith = async (middleware) => (await testHandler(mails, () => Promise.reject(new Error('down')), ada, { middleware: [middleware] })).outcome;
	assert.equal(await outcomeWith((job, next) => next()), 'nack');
	assert.equal(await outcomeWith((job, next) => next().catch(() => {})), 'ack');
	assert.equal(await outcomeWith(() => {}), 'ack');
	const rejecting = async (job, next) => {
		try {
			await next();
		} catch {
			await job.reject();
		}
	};
	assert.equal(await outcomeWith(rejecting), 'reject');
	assert.equal(await outcomeWith((job, next) => void next()), 'nack');
	assert.equal(await outcomeWith((job, next) => (next(), new Promise(setImmediate))), 'nack');
});

test('a job gets one span, from the middleware or from the client', async () => {
	for (const clientTraces of [false, true]) {
		const spans = [];
		const tracing = { inject: () => ({}), process: (topic, job, work) => (spans.push(topic), work()) };
		const job = lines({ type: 'record', receipt: 'r', value: JSON.stringify(ada) });
		const { quire } = mockQueue(0, ({ url }) => url.pathname.endsWith('/claim') && job, clientTraces ? { tracing } : {});
		const stop = new AbortController();
		await new JobWorker(quire, { middleware: [traceJobs(tracing)] }).handle(mails, () => stop.abort()).run({ signal: stop.signal });
		assert.deepEqual(spans, ['mails']);
	}
});
