import { setTimeout as sleep } from 'node:timers/promises';

import { NativeProxy } from './nativeproxy.js';
import { expand, mismatch } from './patterns.js';
import { FaultProxy } from './proxy.js';

/**
 * Only a failing step takes this long. It is below the 30 s of a default lease or session, so a client cannot pass by
 * waiting for one of those to expire.
 */
const stepTimeout = 25_000;

const pollInterval = 50;

/**
 * InconclusiveError means that all steps passed but a fault was never injected. On a slow machine, a short client timeout
 * can expire before the request reaches the proxy.
 */
class InconclusiveError extends Error {}

const maxAttempts = 3;

/** Runs a scenario, and repeats it on a new topic if it was inconclusive. A step that fails is never repeated. */
export async function runScenario(scenario, name, environment) {
	for (let attempt = 1; ; attempt++) {
		try {
			return await runOnce(scenario, `${name}-${attempt}`, environment);
		} catch (error) {
			if (!(error instanceof InconclusiveError) || attempt === maxAttempts) throw error;
		}
	}
}

/** Runs one scenario with its own topics, proxies and client. It throws an error that names the first failed step. */
async function runOnce(scenario, name, environment) {
	const { broker, driver } = environment;
	const createProxy = () => (driver.greeting.native ? NativeProxy.create(broker.nativeAddress) : FaultProxy.create(broker.address));
	const proxies = await Promise.all(Array.from({ length: scenario.addresses ?? 1 }, createProxy));
	const run = new Run(name, environment, proxies);
	const setup = [
		{ http: 'PUT /v1/topics/${topic}', body: scenario.topic ?? {} },
		{ do: 'connect', addresses: proxies.map((proxy) => proxy.address), ...scenario.client },
	];
	try {
		for (const step of [...setup, ...scenario.steps]) {
			await withTimeout((signal) => run.step(step, signal)).catch((cause) => {
				throw new Error(`${cause.message}\n  in step ${JSON.stringify(step).slice(0, 300)}`, { cause });
			});
		}
		const unused = proxies.flatMap((proxy) => proxy.unusedFaults());
		if (unused.length > 0) {
			throw new InconclusiveError(`these faults never took effect: ${unused.join(', ')}`);
		}
	} finally {
		for (const proxy of proxies) proxy.heal();
		await withTimeout(() => driver.call({ op: 'disconnect', client: name })).finally(() => proxies.forEach((proxy) => proxy.close()));
	}
}

async function withTimeout(task) {
	const finished = new AbortController();
	const expired = sleep(stepTimeout, undefined, { signal: finished.signal }).then(() => Promise.reject(new Error(`timed out after ${stepTimeout} ms`)));
	try {
		return await Promise.race([task(finished.signal), expired]);
	} finally {
		finished.abort();
	}
}

/** Run holds the state of one scenario between its steps. */
class Run {
	#name;
	#broker;
	#driver;
	#peer;
	#proxies;
	#variables;
	#background = new Map();

	constructor(name, { broker, driver, peer }, proxies) {
		this.#name = name;
		this.#broker = broker;
		this.#driver = driver;
		this.#peer = peer;
		this.#proxies = proxies;
		this.#variables = { topic: name };
	}

	async step(template, signal) {
		const { expect, error, until, save, background, address = 0, ...step } = expand(template, this.#variables);
		const perform = () => this.#perform(step, this.#proxies[address]);
		if (background) {
			const pending = perform();
			pending.catch(() => {}); // The step that awaits it reports the failure.
			this.#background.set(background, pending);
			return;
		}
		let outcome = await perform();
		while (until !== undefined && mismatch(outcome.result, until)) {
			await sleep(pollInterval, undefined, { signal });
			outcome = await perform();
		}
		check(outcome ?? {}, expect, error);
		if (save) this.#variables[save] = outcome.result;
	}

	async #perform(step, proxy) {
		if (step.peer) return this.#callPeer(step);
		if (step.do) {
			const { do: op, ...args } = step;
			return this.#driver.call({ op, client: this.#name, topic: this.#name, ...args });
		}
		if (step.await) return this.#background.get(step.await) ?? Promise.reject(new Error(`no background step is named ${step.await}`));
		if (step.http) return this.#request(step.http, JSON.stringify(step.body));
		if (step.seed) return this.#seed(step.seed);
		if (step.stored) return this.#stored(step.stored);
		if (step.fault) return proxy.inject(step);
		if (step.wait_for_requests) return proxy.waitForRequests(step.wait_for_requests, step.count ?? 1);
		if (['heal', 'disconnect', 'release'].includes(step.proxy)) return proxy[step.proxy]();
		throw new Error('unknown kind of step');
	}

	/** Sends one command to the peer's driver, on a client of its own. */
	async #callPeer({ peer: op, ...args }) {
		const client = `${this.#name}-peer`;
		await this.#peer.connect(client, this.#broker);
		return this.#peer.call({ op, client, topic: this.#name, ...args }).finally(() => this.#peer.call({ op: 'disconnect', client }));
	}

	#seed(records) {
		const lines = records.map((record) => `${JSON.stringify(record)}\n`).join('');
		return this.#request(`POST /v1/topics/${this.#name}/records`, lines, { 'Content-Type': 'application/x-ndjson' });
	}

	async #stored(topic) {
		const result = [];
		for (let last = { cursor: 'start' }; !last.at_end; ) {
			const { result: lines } = await this.#request(`GET /v1/topics/${topic}/records?from=${last.cursor}`);
			last = lines.pop();
			result.push(...lines);
		}
		return { result };
	}

	/** Sends a request straight to the broker. The result is the list of JSON lines in the response. */
	async #request(line, body, headers) {
		const [method, path] = line.split(' ');
		const response = await fetch(this.#broker.address + path, { method, body, headers });
		const text = await response.text();
		if (!response.ok) {
			throw new Error(`${line} failed: ${text}`);
		}
		return { result: text.split('\n').filter(Boolean).map((item) => JSON.parse(item)) };
	}
}

function check({ result, error }, expectedResult, expectedError) {
	if (error && !expectedError) {
		throw new Error(`unexpected error: ${JSON.stringify(error)}`);
	}
	const problem = expectedError ? mismatch(error, expectedError, 'error') : expectedResult !== undefined && mismatch(result, expectedResult);
	if (problem) {
		throw new Error(problem);
	}
}
