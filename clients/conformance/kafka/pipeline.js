import { setTimeout } from 'node:timers/promises';
import { lines, Process, until } from './process.js';

/** How long a transaction stays open after its writes, so that the faults of brokers hit open ones too. */
const OPEN_MS = 100;

/**
 * Worker supervises one instance of a consume-transform-produce loop, and restarts it whenever it exits. It runs this command:
 *
 *   transform BROKERS TOPIC OUTPUT GROUP TRANSACTIONAL_ID
 *
 * The driver copies records to OUTPUT with GROUP: before their keys, and commits its offsets in the same transaction. Before each commit,
 * it prints "open" and waits for a line. It exits at the first error that its library does not handle itself. Sessions time out
 * after 6 s, and transactions after 10 s.
 */
export class Worker {
	/** The last error of each process that has exited by itself. */
	errors = [];
	#process;
	#retired = false;
	#finished;
	/** The signal to send during the next transaction. */
	#signal;

	constructor(t, command) {
		t.after(() => this.stop());
		this.#finished = this.#supervise(t, command);
	}

	async #supervise(t, command) {
		while (!this.#retired) {
			this.#process = new Process(t, command);
			for await (const line of this.#process) if (line === 'open') await this.#onOpen();
			const { status, log } = await this.#process.exit();
			if (status !== null) this.errors.push(lines(log).findLast((line) => !line.startsWith('\t')));
			await setTimeout(500);
		}
	}

	async #onOpen() {
		if (this.#signal) this.#process.signal(this.#signal);
		this.#signal = undefined;
		await setTimeout(OPEN_MS);
		this.#process.write('commit');
	}

	/** Sends SIGKILL or SIGSTOP once the process has written the records of a transaction, and before it commits. */
	async interrupt(signal) {
		this.#signal = signal;
		await until('an open transaction', () => !this.#signal);
	}

	/** Lets a stopped process continue with its commit. */
	resume() {
		this.#process.signal('SIGCONT');
	}

	/** Prevents further restarts. */
	retire() {
		this.#retired = true;
	}

	async stop() {
		this.retire();
		await this.#process.kill();
		await this.#finished;
	}
}
