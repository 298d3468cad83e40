// Clients of Redis as they come, each with its defaults, against one broker.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createServer } from 'node:net';
import { test, before, after } from 'node:test';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { Broker } from '../../scenarios/broker.js';

const run = promisify(execFile);
let port, broker;

async function freePort() {
	const server = createServer();
	await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
	const { port } = server.address();
	await new Promise((resolve) => server.close(resolve));
	return port;
}

before(async () => {
	port = await freePort();
	broker = await Broker.create('--redis', `127.0.0.1:${port}`);
	process.env.REDIS = `127.0.0.1:${port}`;
});
after(() => broker?.remove());

test('ioredis', async () => {
	const redis = new Redis(port, '127.0.0.1');
	const reader = new Redis(port, '127.0.0.1');
	try {
		assert.equal(await redis.set('io:a', '1', 'EX', 60, 'NX'), 'OK');
		assert.equal(await redis.incr('io:a'), 2);
		assert.deepEqual(await redis.mget('io:a', 'io:none'), ['2', null]);
		const piped = await redis.pipeline().set('io:b', 'x').append('io:b', 'y').get('io:b').exec();
		assert.deepEqual(piped, [[null, 'OK'], [null, 2], [null, 'xy']]);
		await redis.xgroup('CREATE', 'io:s', 'g', '$', 'MKSTREAM');
		const waiting = reader.xreadgroup('GROUP', 'g', 'ann', 'BLOCK', 0, 'STREAMS', 'io:s', '>');
		const id = await redis.xadd('io:s', '*', 'item', 'book');
		assert.deepEqual(await waiting, [['io:s', [[id, ['item', 'book']]]]]);
		assert.equal(await redis.xack('io:s', 'g', id), 1);
		const keys = [];
		for await (const page of redis.scanStream({ match: 'io:*', count: 1 })) keys.push(...page);
		assert.deepEqual([...new Set(keys)].sort(), ['io:a', 'io:b', 'io:s']);
		await assert.rejects(redis.lpush('io:l', 'x'), /unknown command/);
		assert.deepEqual(await redis.multi().incr('io:a').get('io:a').exec(), [[null, 3], [null, '3']]);
		const heard = new Promise((resolve) => reader.on('message', (channel, text) => resolve([channel, text])));
		await reader.subscribe('io:news');
		await redis.publish('io:news', 'hello');
		assert.deepEqual(await heard, ['io:news', 'hello']);
	} finally {
		redis.disconnect();
		reader.disconnect();
	}
});

test('node-redis', async () => {
	const redis = createClient({ url: `redis://127.0.0.1:${port}` });
	await redis.connect();
	try {
		await redis.set('node:a', '1', { expiration: { type: 'EX', value: 60 } });
		assert.equal(await redis.incrBy('node:a', 41), 42);
		assert.equal(await redis.get('node:a'), '42');
		const id = await redis.xAdd('node:s', '*', { item: 'book' });
		const [entry] = await redis.xRange('node:s', '-', '+');
		assert.equal(entry.id, id);
		assert.equal(entry.message.item, 'book');
		assert.equal(await redis.del(['node:a', 'node:s']), 2);
	} finally {
		await redis.close();
	}
});

test('redis-py', async () => {
	await run('/usr/bin/python3', ['client.py']); // that which has Debian's packages
});

test('go-redis', async () => {
	await run(process.env.GO_REDIS, ['-test.timeout', '30s', '-test.run', 'GoRedis']);
});
