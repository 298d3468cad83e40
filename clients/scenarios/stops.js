// Stops a busy worker many times, and checks that no job pays for it: QUIRE=BINARY node stops.js [--stops N] -- DRIVER [ARGUMENT…]
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';

import { Broker } from './broker.js';
import { Driver } from './driver.js';

const topic = 'stops';
const queuePath = '/queues/q';

/** The lease outlasts the timeout of a round, so a stranded job is still leased when the round is checked. */
const lease = '10m';
const roundTimeout = 120_000;

/** Soak holds the jobs that were appended, and checks each run of a worker against them. */
class Soak {
	appended = 0;
	#handled = new Set();
	#broker;
	#driver;

	constructor(broker, driver) {
		this.#broker = broker;
		this.#driver = driver;
	}

	get #backlog() {
		return this.appended - this.#handled.size;
	}

	async start() {
		await this.#request('PUT', '', '{}');
		await this.#request('PATCH', queuePath, JSON.stringify({ settings: { max_attempts: 1 } }));
		await this.#driver.connect(topic, this.#broker);
	}

	/** Runs a worker once. Its claim in flight finds a backlog in some rounds, and in others waits while jobs arrive. */
	async round() {
		const [concurrency, stopAfter] = [randomInt(1, 17), randomInt(1, 25)];
		await this.#append(stopAfter + randomInt(2) * 3 * concurrency - this.#backlog);
		let stopped = false;
		const trickle = async () => {
			for (const limit = this.appended + concurrency; !stopped && this.appended < limit && this.#backlog < 4 * concurrency; ) {
				await sleep(randomInt(10));
				await this.#append(1);
			}
		};
		await Promise.all([this.#work(concurrency, stopAfter).finally(() => (stopped = true)), trickle()]);
		await this.#expectQueue({ in_flight: 0, dead: 0, depth: this.#backlog });
	}

	/** Handles the remaining jobs. */
	async drain() {
		if (this.#backlog > 0) await this.#work(16, this.#backlog);
		assert.equal(this.#backlog, 0, 'some jobs never ran');
		await this.#expectQueue({ in_flight: 0, dead: 0, depth: 0 });
	}

	async #work(concurrency, stopAfter) {
		for (const value of await this.#driver.must({ op: 'work', client: topic, topic, concurrency, lease, work_ms: 5, stop_after: stopAfter })) {
			assert.ok(!this.#handled.has(value), `job ${value} ran twice`);
			this.#handled.add(value);
		}
	}

	async #append(count) {
		const lines = Array.from({ length: Math.max(count, 0) }, () => `{"value":"${this.appended++}"}\n`);
		if (count > 0) await this.#request('POST', '/records', lines.join(''), { 'Content-Type': 'application/x-ndjson' });
	}

	/** The depth can lag behind an append, so it is polled. */
	async #expectQueue(expected) {
		for (const deadline = performance.now() + roundTimeout / 4; ; await sleep(20)) {
			const { in_flight, dead, depth } = JSON.parse(await this.#request('GET', queuePath));
			if (depth === expected.depth || performance.now() > deadline) {
				return assert.deepEqual({ in_flight, dead, depth }, expected);
			}
		}
	}

	async #request(method, path, body, headers) {
		const response = await fetch(`${this.#broker.address}/v1/topics/${topic}${path}`, { method, body, headers });
		const text = await response.text();
		assert.ok(response.ok, `${method} ${path} failed: ${text}`);
		return text;
	}
}

async function inTime(name, task) {
	const expired = sleep(roundTimeout, undefined, { ref: false }).then(() => Promise.reject(new Error(`timed out after ${roundTimeout} ms`)));
	await Promise.race([task, expired]).catch((cause) => Promise.reject(new Error(`${name}: ${cause.message}`, { cause })));
}

const { values, positionals: command } = parseArgs({ allowPositionals: true, options: { stops: { type: 'string', default: '1000' } } });
if (command.length === 0 || !/^[1-9]\d*$/.test(values.stops)) {
	console.error('usage: node stops.js [--stops N] -- DRIVER [ARGUMENT…], where N is a positive number');
	process.exit(2);
}

const driver = await Driver.create(command);
let broker;
try {
	broker = await Broker.create();
	const soak = new Soak(broker, driver);
	await soak.start();
	for (let stop = 1; stop <= Number(values.stops); stop++) await inTime(`stop ${stop}`, soak.round());
	await inTime('the last jobs', soak.drain());
	console.log(`${driver.greeting.name}: after ${values.stops} stops, each of ${soak.appended} jobs ran once, and none was stranded or dead`);
} finally {
	await broker?.remove();
	await driver.close();
}
