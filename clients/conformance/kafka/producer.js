import { setTimeout } from 'node:timers/promises';
import { Process } from './process.js';
import { record } from './records.js';

/** SteadyProducer sends one record at a time with a library. After an error it continues with the next record. */
export class SteadyProducer {
	acknowledged = [];
	failed = [];
	errors = new Set();
	/** The longest time between two acknowledgements, in seconds. */
	longestPause = 0;
	#process;
	#stopping = false;
	#finished;

	constructor(t, library, brokers, topic) {
		this.library = library;
		this.#process = new Process(t, [...library.driver, 'each', brokers, topic, 'none']);
		this.#finished = this.#run();
		this.#finished.catch(() => {}); // progress and stop report that the driver exited
	}

	async #run() {
		let last;
		for (let i = 0; !this.#stopping; i++) {
			const line = record(this.library.name, i);
			const result = await this.#process.ask(line);
			if (result === 'ok') {
				const now = performance.now() / 1000;
				this.longestPause = Math.max(this.longestPause, now - (last ?? now));
				last = now;
				this.acknowledged.push(`${line}|codec=none`);
			} else {
				this.failed.push(`${line}|codec=none`);
				this.errors.add(result);
			}
			await setTimeout(20);
		}
	}

	/** Waits until two more records of each key, in a row, are acknowledged. */
	async progress() {
		let from, failures;
		await this.#process.until(`${this.library.name} to produce`, () => {
			if (failures !== this.failed.length) [from, failures] = [this.acknowledged.length, this.failed.length];
			return this.acknowledged.length >= from + 80;
		});
	}

	async stop() {
		this.#stopping = true;
		await this.#finished;
	}
}
