import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Broker is a `quire serve` process on loopback with a temporary data directory. QUIRE names the binary. */
export class Broker {
	/** The base URL of the HTTP server. It stays the same across restarts. */
	address;
	dir;
	#flags;
	#process;
	#listen = '127.0.0.1:0';
	#http = '127.0.0.1:0';

	static async create(...flags) {
		if (!process.env.QUIRE) {
			throw new Error('set QUIRE to the path of a quire binary');
		}
		const broker = new Broker();
		broker.#flags = flags;
		broker.dir = await mkdtemp(join(tmpdir(), 'quire-'));
		try {
			await broker.start();
		} catch (error) {
			await broker.remove();
			throw error;
		}
		return broker;
	}

	/** The HOST:PORT of the native protocol. */
	get nativeAddress() {
		return this.#listen;
	}

	async start() {
		const args = ['serve', '--data', join(this.dir, 'data'), '--listen', this.#listen, '--http', this.#http, ...this.#flags];
		this.#process = spawn(process.env.QUIRE, args, { stdio: ['ignore', 'ignore', 'pipe'] });
		let log = '';
		const ready = await new Promise((resolve, reject) => {
			this.#process.stderr.on('data', (chunk) => {
				log += chunk;
				const line = /^quire ready.*\n/m.exec(log);
				if (line) resolve(line[0]);
			});
			this.#process.once('error', reject);
			this.#process.once('exit', () => reject(new Error(`the broker exited: ${log}`)));
		});
		this.#listen = / listen=(\S+)/.exec(ready)[1];
		this.#http = / http=(\S+)/.exec(ready)[1];
		this.address = `${this.#flags.includes('--secure') ? 'https' : 'http'}://${this.#http}`;
	}

	/** Sends a signal, such as SIGSTOP or SIGCONT. */
	signal(name) {
		this.#process.kill(name);
	}

	async kill() {
		if (this.#process.exitCode === null && this.#process.signalCode === null) {
			this.#process.kill('SIGKILL');
			await once(this.#process, 'exit');
		}
	}

	/** Kills the broker and deletes its data. */
	async remove() {
		await this.kill();
		await rm(this.dir, { recursive: true, force: true });
	}
}
