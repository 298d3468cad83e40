// Libraries that are built on Redis, each used as in its documentation, against one broker. With REDIS=host:port they
// run against that server instead, which shows that the tests themselves are right.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test, before, after } from 'node:test';
import { promisify } from 'node:util';
import KeyvRedis from '@keyv/redis';
import { createAdapter } from '@socket.io/redis-adapter';
import { createAdapter as createStreamsAdapter } from '@socket.io/redis-streams-adapter';
import { RedisStore as SessionStore } from 'connect-redis';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Redis } from 'ioredis';
import Keyv from 'keyv';
import { RedisStore as LimitStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';
import Redlock from 'redlock';
import { Server } from 'socket.io';
import { io as connectSocket } from 'socket.io-client';
import { Broker } from '../../scenarios/broker.js';

const run = promisify(execFile);
let url, broker;

async function listen(server) {
	await once(server.listen(0, '127.0.0.1'), 'listening');
	return `127.0.0.1:${server.address().port}`;
}

before(async () => {
	if (!process.env.REDIS) {
		const probe = createServer();
		process.env.REDIS = await listen(probe);
		await once(probe.close(), 'close');
		broker = await Broker.create('--redis', process.env.REDIS);
	}
	url = `redis://${process.env.REDIS}`;
	const redis = new Redis(url); // waits until the server has loaded
	while (!(await redis.flushall().catch((e) => assert.match(e.message, /^LOADING/))));
	redis.disconnect();
});
after(() => broker?.remove());

async function nodeRedis(t) {
	const client = await createClient({ url }).connect();
	t.after(() => client.destroy());
	return client;
}

function ioredis(t) {
	const client = new Redis(url);
	t.after(() => client.disconnect());
	return client;
}

async function serve(t, app) {
	const server = createServer(app);
	t.after(() => server.close().closeAllConnections());
	return `http://${await listen(server)}`;
}

test('connect-redis', async (t) => {
	const store = new SessionStore({ client: await nodeRedis(t) });
	const app = express().use(session({ store, secret: 'test', resave: false, saveUninitialized: false }));
	const site = await serve(t, app.get('/', (req, res) => res.json((req.session.views = (req.session.views ?? 0) + 1))));
	const first = await fetch(site);
	assert.equal(await first.json(), 1);
	assert.equal(await (await fetch(site, { headers: { cookie: first.headers.get('set-cookie').split(';')[0] } })).json(), 2);
});

test('rate-limit-redis', async (t) => {
	const client = await nodeRedis(t);
	const store = new LimitStore({ sendCommand: (...args) => client.sendCommand(args) });
	const app = express().use(rateLimit({ windowMs: 600_000, limit: 5, store }));
	const site = await serve(t, app.get('/', (_, res) => res.end()));
	const responses = await Promise.all(Array.from({ length: 12 }, () => fetch(site)));
	assert.deepEqual(responses.map((r) => r.status).sort(), [...Array(5).fill(200), ...Array(7).fill(429)]);
});

test('rate-limiter-flexible', async (t) => {
	const limiter = new RateLimiterRedis({ storeClient: ioredis(t), points: 5, duration: 600 });
	const results = await Promise.allSettled(Array.from({ length: 12 }, () => limiter.consume('ann')));
	assert.equal(results.filter((r) => r.status === 'fulfilled').length, 5);
	assert.equal((await limiter.get('ann')).consumedPoints, 12);
	await limiter.block('bob', 600);
	await assert.rejects(limiter.consume('bob'), (r) => r.msBeforeNext > 0);
	assert.equal(await limiter.delete('ann'), true);
});

test('redlock', async (t) => {
	const redlock = new Redlock([ioredis(t)], { retryCount: 0 });
	const lock = await redlock.lock(['lock:a', 'lock:b'], 600_000);
	await assert.rejects(redlock.lock('lock:b', 600_000), Redlock.LockError);
	await (await lock.extend(900_000)).unlock();
	await (await redlock.lock('lock:b', 600_000)).unlock();
});

test('Keyv', async (t) => {
	const keyv = new Keyv(new KeyvRedis(url));
	t.after(() => keyv.disconnect());
	keyv.on('error', assert.ifError);
	await keyv.setMany([{ key: 'a', value: 1 }, { key: 'b', value: { c: 2 }, ttl: 600_000 }]);
	assert.deepEqual(await keyv.getMany(['a', 'b', 'c']), [1, { c: 2 }, undefined]);
	assert.deepEqual(await keyv.hasMany(['a', 'c']), [true, false]);
	assert.equal(await keyv.deleteMany(['a', 'b']), true);
	assert.equal(await keyv.get('b'), undefined);
});

for (const [name, adapter] of Object.entries({
	'socket.io redis-adapter': (connect) => createAdapter(connect(), connect()),
	'socket.io redis-streams-adapter': (connect) => createStreamsAdapter(connect()),
})) {
	test(name, async (t) => {
		const clients = [];
		const connect = () => clients[clients.push(new Redis(url)) - 1];
		const servers = [0, 1].map(() => new Server(createServer(), { adapter: adapter(connect) }));
		const [address] = await Promise.all(servers.map((io) => listen(io.httpServer)));
		const socket = connectSocket(`http://${address}`, { transports: ['websocket'] });
		// The first server may not have subscribed yet, so the second one repeats its broadcast.
		const repeat = setInterval(() => servers[1].emit('news', 'hello'), 50);
		t.after(async () => {
			clearInterval(repeat);
			socket.close();
			await Promise.all(servers.map((io) => io.close()));
			await Promise.all(clients.map((client) => client.quit().catch(() => {})));
		});
		assert.equal(await new Promise((resolve) => socket.once('news', resolve)), 'hello');
	});
}

test('redis-py pipelines and locks, Django, Celery and Flask-Limiter', async () => {
	await run('python3', ['programs.py']);
});

test('redsync', async () => {
	await run(process.env.GO_REDIS, ['-test.timeout', '60s', '-test.run', 'Redsync']);
});
