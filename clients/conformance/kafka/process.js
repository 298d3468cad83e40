import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

/** How long a client may take for one step, in milliseconds. It only ends a step that hangs. */
export const STEP_LIMIT = 90_000;

/** How much of the end of a program's stderr is kept for the report of a failure. */
const LOG_LIMIT = 16 << 10;

export const lines = (text) => text.split('\n').filter(Boolean);

/** Runs a program with these lines on stdin and these added variables. It returns stdout and stderr, and throws if the program fails. */
export function run([program, ...args], input = [], env = {}) {
	return new Promise((resolve, reject) => {
		const options = { env: { ...process.env, ...env }, timeout: STEP_LIMIT, killSignal: 'SIGKILL', maxBuffer: 64 << 20 };
		const child = execFile(program, args, options, (error, stdout, stderr) => (error ? reject(error) : resolve({ stdout, stderr })));
		// A program that exits without reading its input is reported by its status.
		child.stdin.on('error', () => {});
		child.stdin.end(input.map((line) => `${line}\n`).join(''));
	});
}

/** Polls until the condition holds. */
export async function until(what, condition) {
	const deadline = Date.now() + STEP_LIMIT;
	while (!(await condition())) {
		if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`);
		await setTimeout(200);
	}
}

/** Process is a program that runs beside a test, and is killed when the test ends. */
export class Process {
	#child;
	#closed;
	#lines;
	#log = '';

	constructor(t, [program, ...args]) {
		this.#child = spawn(program, args);
		this.#closed = once(this.#child, 'close');
		this.#child.stdin.on('error', () => {}); // an early exit is reported by ask, until or stop
		this.#child.stderr.on('data', (chunk) => (this.#log = (this.#log + chunk).slice(-LOG_LIMIT)));
		this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
		t.after(() => this.kill());
	}

	write(line) {
		this.#child.stdin.write(`${line}\n`);
	}

	/** Returns the lines of stdout that have not been read, until the program exits. */
	[Symbol.asyncIterator]() {
		return this.#lines;
	}

	/** Writes a line, and returns the next one that the program prints. */
	async ask(line) {
		this.write(line);
		const { value, done } = await this.#lines.next();
		assert.ok(!done, `the program exited: ${this.#log}`);
		return value;
	}

	/** Polls until the condition holds. It fails with the program's log, and at once if the program exits. */
	async until(what, condition) {
		await until(what, () => {
			assert.equal(this.#child.exitCode ?? this.#child.signalCode, null, 'the program exited');
			return condition();
		}).catch((error) => assert.fail(`${error.message}\n${this.#log}`));
	}

	/** Waits until the program exits, and returns its status and the end of its log. */
	async exit() {
		await until('the program to exit', () => this.#child.stderr.closed);
		const [status] = await this.#closed;
		return { status, log: this.#log };
	}

	/** Closes stdin, and checks that the program then exits without an error. */
	async stop() {
		this.#child.stdin.end();
		const { status, log } = await this.exit();
		assert.equal(status, 0, log);
	}

	/** Sends a signal, such as SIGSTOP or SIGCONT. */
	signal(name) {
		this.#child.kill(name);
	}

	async kill() {
		this.#child.kill('SIGKILL');
		await this.#closed;
	}
}
