import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';

/** Driver is the process that runs the client under test. It exchanges lines of JSON on its standard input and output. */
export class Driver {
	/** The first message of the driver. */
	greeting;
	#process;
	#exited;
	#pending = new Map();
	#nextId = 1;

	static async create([command, ...args]) {
		const driver = new Driver();
		driver.#process = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
		driver.#process.stdin.on('error', () => {}); // A failed write shows as the driver's exit.
		driver.#exited = once(driver.#process, 'exit');
		createInterface({ input: driver.#process.stdout }).on('line', (line) => {
			const message = JSON.parse(line);
			driver.#pending.get(message.id)?.(message);
			driver.#pending.delete(message.id);
		});
		driver.greeting = await driver.#response(0);
		return driver;
	}

	/** Sends a command and returns `{ result }` or `{ error }`. */
	call(command) {
		const id = this.#nextId++;
		this.#process.stdin.write(`${JSON.stringify({ ...command, id })}\n`);
		return this.#response(id);
	}

	/** Connects a client straight to a broker, without a proxy. */
	connect(client, broker) {
		return this.must({ op: 'connect', client, addresses: [this.greeting.native ? broker.nativeAddress : broker.address] });
	}

	/** Sends a command and returns its result, or throws its error. */
	async must(command) {
		const { result, error } = await this.call(command);
		if (error) throw new Error(`${command.op} failed: ${JSON.stringify(error)}`);
		return result;
	}

	async close() {
		this.#process.stdin.end();
		await this.#exited;
	}

	#response(id) {
		return Promise.race([
			new Promise((resolve) => this.#pending.set(id, resolve)),
			this.#exited.then(([status]) => Promise.reject(new Error(`the driver exited with status ${status}`))),
		]);
	}
}
