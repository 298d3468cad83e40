import { once } from 'node:events';
import { createServer } from 'node:net';

import { Broker } from '../../scenarios/broker.js';
import { Quire } from '../dist/index.js';

/** Starts a broker that is removed when the test ends. */
export async function startBroker(t, ...flags) {
	const broker = await Broker.create(...flags);
	t.after(() => broker.remove());
	return broker;
}

/** Returns the address of a server that closes every connection. */
export async function brokenAddress(t) {
	const server = createServer((socket) => socket.destroy());
	await once(server.listen(0, '127.0.0.1'), 'listening');
	t.after(() => server.close());
	return `http://127.0.0.1:${server.address().port}`;
}

/** Returns a client whose requests go to `respond(request, index)` instead of the network, and the list of requests. */
export function mockClient(respond, options = {}, addresses = 'http://broker.test') {
	const requests = [];
	const fetch = async (url, init) => {
		const request = { url: new URL(url), ...init };
		return respond(request, requests.push(request) - 1);
	};
	return { quire: new Quire(addresses, { ...options, fetch }), requests };
}

/**
 * Returns a client of a mock queue with `count` jobs, and the verdicts that it sends. A claim on the empty queue waits until
 * it is ended. `respond` can answer a request first.
 */
export function mockQueue(count, respond = () => undefined, options = {}) {
	const verdicts = [];
	const waiting = [];
	const { quire, requests } = mockClient((request) => {
		const response = respond(request);
		if (response) return response;
		if (/\/(settle|commit)$/.test(request.url.pathname)) {
			const verdict = JSON.parse(request.body);
			if (!verdict.extend) verdicts.push(verdict);
			return lines({ settled: 1, repeated: false });
		}
		if (request.url.pathname.endsWith('/claims/end')) {
			for (const end of waiting.splice(0)) end(lines());
			return lines({});
		}
		const max = Math.min(count, Number(request.url.searchParams.get('max')));
		if (max === 0) return new Promise((resolve) => waiting.push(resolve));
		return lines(...Array.from({ length: max }, () => ({ type: 'record', id: `j${count}`, receipt: `r${count--}` })));
	}, options);
	return { quire, queue: quire.topic('t').queue('q'), verdicts, requests };
}

/** Returns a promise with the method `fire`, which resolves it. */
export function event() {
	let fire;
	const fired = new Promise((resolve) => (fire = resolve));
	return Object.assign(fired, { fire });
}

/** Returns a response with one line of JSON for each object. */
export function lines(...objects) {
	return new Response(objects.map((object) => `${JSON.stringify(object)}\n`).join(''));
}

/** Returns an error response of a broker. */
export function problem(status, body) {
	return new Response(JSON.stringify(body), { status });
}

/** Returns the exception that Node's fetch throws for a failed connection. */
export function fetchFailure(code, message = code) {
	return new TypeError('fetch failed', { cause: Object.assign(new Error(message), { code }) });
}

export async function collect(iterable) {
	const items = [];
	for await (const item of iterable) items.push(item);
	return items;
}
