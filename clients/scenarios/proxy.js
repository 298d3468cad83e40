import { EventEmitter, once } from 'node:events';
import { createServer, request as httpRequest } from 'node:http';
import { buffer } from 'node:stream/consumers';

import { faults, relay } from './faults.js';

/** FaultProxy is an HTTP proxy on loopback that forwards to one broker and injects faults into matching requests. */
export class FaultProxy {
	address;
	#target;
	#server = createServer((request, response) => this.#serve(request, response).catch(() => response.destroy()));
	#rules = [];
	#held = [];
	#requests = [];
	#events = new EventEmitter();

	static async create(target) {
		const proxy = new FaultProxy();
		proxy.#target = target;
		proxy.#server.keepAliveTimeout = 0; // Closing idle connections would be a fault that no scenario asked for.
		await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
		proxy.address = `http://127.0.0.1:${proxy.#server.address().port}`;
		return proxy;
	}

	/** Adds a rule. Each request is handled by the first rule that matches it and is not used up. */
	inject({ fault, match = '', times = 1, ...parameters }) {
		if (!Object.hasOwn(faults, fault)) {
			throw new Error(`unknown fault ${fault}, expected one of ${Object.keys(faults).join(', ')}`);
		}
		this.#rules.push({ fault, match: new RegExp(match, 's'), left: times === 'always' ? Infinity : times, triggered: false, ...parameters });
	}

	/** Disables all rules. */
	heal() {
		for (const rule of this.#rules) rule.left = 0;
	}

	/** Closes all open connections. */
	disconnect() {
		this.#server.closeAllConnections();
	}

	/** Delivers the held responses and the held requests, and waits for the broker's responses to the latter. */
	async release() {
		for (const deliver of this.#held.splice(0)) await deliver();
	}

	/** Waits until `count` matching requests have arrived since the proxy was created. */
	async waitForRequests(match, count) {
		const pattern = new RegExp(match, 's');
		while (this.#requests.filter((text) => pattern.test(text)).length < count) {
			await once(this.#events, 'request');
		}
	}

	/** Returns the faults that never took effect. A scenario with such a fault does not test what it claims. */
	unusedFaults() {
		return this.#rules.filter((rule) => !rule.triggered).map((rule) => rule.fault);
	}

	close() {
		this.#server.close();
		this.disconnect();
	}

	async #serve(request, response) {
		const body = await buffer(request);
		const call = {
			request,
			response,
			forward: ({ detached = false } = {}) => this.#forward(request, body, detached ? undefined : response),
			hold: (deliver) => this.#held.push(deliver),
		};
		if (request.method === 'OPTIONS') {
			return relay(call); // A browser's preflight request must not use up a fault.
		}
		const text = `${request.method} ${request.url} ${body.subarray(0, 1024)}`;
		const rule = this.#rules.find(({ match, left }) => left > 0 && match.test(text));
		this.#requests.push(text);
		this.#events.emit('request');
		if (!rule) {
			return relay(call);
		}
		return faults[rule.fault](call, rule, () => {
			rule.triggered = true;
			rule.left--;
		});
	}

	/** Sends a request to the broker. It is canceled when `downstream` closes, if that is given. */
	#forward({ method, url, headers }, body, downstream) {
		return new Promise((resolve, reject) => {
			const upstream = httpRequest(this.#target + url, { method, headers, agent: false }, resolve);
			upstream.on('error', reject).end(body);
			downstream?.once('close', () => upstream.destroy());
		});
	}
}
