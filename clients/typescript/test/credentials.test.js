import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';

import { Quire } from '../dist/index.js';
import { collect, fetchFailure, lines, mockClient, problem, startBroker } from './support.js';

const secret = `quire_${'example'.repeat(4)}`;
const token = `shop.${secret}`;

function assertNoSecret(error) {
	assert.doesNotMatch(inspect(error, { depth: Infinity, showHidden: true }), /exampleexample/);
	return true;
}

test('an address without a scheme uses HTTPS exactly if there is a token', async () => {
	for (const [address, options, origin] of [
		['broker.test:4680', { token }, 'https://broker.test:4680'],
		['127.0.0.1:4680', { token: () => token }, 'https://127.0.0.1:4680'],
		['http://broker.test:4680/', { token }, 'http://broker.test:4680'],
		['broker.test:4680', {}, 'http://broker.test:4680'],
	]) {
		const { quire, requests } = mockClient(() => lines(), options, address);
		await collect(quire.topics());
		assert.equal(requests[0].url.href, `${origin}/v1/topics`);
	}
});

test('a credential URL supplies the token and every host', async () => {
	const respond = (request, i) => (i < 2 ? Promise.reject(fetchFailure('ECONNREFUSED')) : lines());
	const { quire, requests } = mockClient(respond, {}, `quire://${token}@a.test:4600,[::1]:4600,c.test?pin=abc\n`);
	await collect(quire.topics());
	assert.deepEqual(requests.map(({ url }) => url.origin), ['https://a.test:4680', 'https://[::1]:4680', 'https://c.test:4680']);
	assert.equal(requests[2].headers.Authorization, `Bearer ${token}`);
});

test('the token option accepts a credential URL', async () => {
	const { quire, requests } = mockClient(() => lines(), { token: `quire://${token}@a.test:4600?pin=abc\n` });
	await collect(quire.topics());
	assert.equal(requests[0].headers.Authorization, `Bearer ${token}`);
});

test('an invalid address is rejected without being quoted', () => {
	for (const address of [`https://${token}@a.test`, `${token}@a.test`, `quire://${token}@a b`, `quire://%${token}@a`, `ftp://${token}`, `a.test?token=${token}`, '']) {
		assert.throws(() => new Quire(address), (error) => error.code === 'invalid_argument' && assertNoSecret(error));
	}
});

test('no error or cause contains the token', async () => {
	const opaque = 'example'.repeat(4);
	for (const [respond, options, address] of [
		[({ headers }) => Promise.reject(Object.assign(new Error(`bad header ${headers.Authorization}`), { headers })), { token: opaque }],
		[({ headers }) => new Response(`rejected ${headers.Authorization}`, { status: 400 }), { token: opaque }],
		[({ headers }) => problem(401, { code: 'login_needed', detail: headers.Authorization }), { token }],
		[() => lines(), { token: `${token}\nsecond line` }],
		[({ url }) => Promise.reject(fetchFailure('ENOTFOUND', `getaddrinfo ENOTFOUND ${url.host}`)), {}, token],
	]) {
		const { quire } = mockClient(respond, { ...options, retryTimeout: 0 }, address);
		await assert.rejects(quire.create('t'), assertNoSecret);
	}
});

test('a failing or hanging token function is named in the error', async () => {
	const client = (options) => mockClient(() => lines(), { retryTimeout: 0, ...options }).quire;
	const failing = client({ token: () => Promise.reject(new Error('vault is sealed')) });
	await assert.rejects(failing.create('t'), { code: 'login_needed', unknown: false, message: /token function failed: vault is sealed/ });
	const hanging = client({ token: () => new Promise(() => {}), requestTimeout: 1 });
	await assert.rejects(hanging.create('t'), { unknown: false, message: /token function did not respond/ });
});

test('an untrusted certificate fails without retries', async (t) => {
	const broker = await startBroker(t, '--secure');
	const quire = new Quire(broker.address, { token, onRetry: assert.fail });
	await assert.rejects(quire.create('t'), { code: 'untrusted', unknown: false, message: /certificate.*NODE_EXTRA_CA_CERTS/ });
});

test('HTTPS to a broker without TLS is explained', async (t) => {
	const broker = await startBroker(t);
	const quire = new Quire(broker.address.replace('http://', ''), { token, retryTimeout: 0 });
	await assert.rejects(quire.create('t'), { unknown: false, message: /does not use TLS/ });
});

test('a printed credential URL logs in and creates a URL for EventSource', async (t) => {
	const broker = await startBroker(t, '--secure');
	const cli = (...args) => execFileSync(process.env.QUIRE, ['--addr', `@${join(broker.dir, 'data', 'admin-url')}`, ...args], { encoding: 'utf8', stdio: 'pipe' });
	const ca = join(broker.dir, 'ca.pem');
	await writeFile(ca, cli('access', 'ca'));
	// Node reads extra certificate authorities only at startup.
	const program = `
		import { Quire } from ${JSON.stringify(new URL('../dist/index.js', import.meta.url).href)};
		const quire = new Quire(process.env.CREDENTIALS, { httpPort: ${new URL(broker.address).port} });
		await quire.create('orders');
		await quire.topic('orders').append({ value: 'a book' });
		const response = await fetch(await quire.topic('orders').eventSourceUrl({ ttl: '5m' }), { headers: { Accept: 'text/event-stream' } });
		let text = '';
		for await (const part of response.body.pipeThrough(new TextDecoderStream())) {
			if ((text += part).includes('a book')) break;
		}
		console.log(text);`;
	const env = { ...process.env, NODE_EXTRA_CA_CERTS: ca, CREDENTIALS: cli('access', 'create', 'shop', '--allow', 'manage,read,write:orders') };
	assert.match(execFileSync(process.execPath, ['--input-type=module', '--eval', program], { env, encoding: 'utf8' }), /event: record\ndata: .*a book/);
});

test('a credential URL in QUIRE_URL is enough in Node, and only for its own cluster', async (t) => {
	const [broker, other] = await Promise.all([startBroker(t, '--secure'), startBroker(t, '--secure')]);
	const args = ['--addr', `@${join(broker.dir, 'data', 'admin-url')}`, 'access', 'create', 'shop', '--role', 'admin'];
	process.env.QUIRE_URL = execFileSync(process.env.QUIRE, args, { encoding: 'utf8', stdio: 'pipe' });
	t.after(() => delete process.env.QUIRE_URL);
	const connect = ({ address }) => new Quire(undefined, { httpPort: Number(new URL(address).port) });

	const quire = connect(broker);
	await quire.create('sessions', 'cache');
	const cache = quire.cache('sessions');
	await cache.put('ada', 'é', { messageId: 'é' });
	await cache.put('ada', new Uint8Array([1]), { messageId: 'é' });
	assert.equal((await cache.get('ada')).text, 'é');
	for await (const change of cache.watch({ retained: true })) {
		if (change.type === 'put') break;
	}
	await cache.delete('ada');
	await assert.rejects(connect(other).create('t'), { code: 'untrusted', unknown: false, message: /pinned/ });

	await broker.kill();
	await rm(join(broker.dir, 'data'), { recursive: true });
	await broker.start();
	await assert.rejects(quire.describe('sessions'), { code: 'untrusted', message: /CA was replaced, get the new pin/ });
});
