import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

import type { Options } from './options.js';
import { Quire } from './quire.js';

const startTimeout = 60_000;

/**
 * A `quire serve` process on free loopback ports, with a temporary data directory. The program is the one that the
 * environment variable QUIRE names, or else `quire` on the PATH. Call `close` when the test ends.
 */
export class TestBroker {
	/** The directory that holds the broker's data. */
	readonly directory = mkdtempSync(join(tmpdir(), 'quire-'));
	readonly #program = process.env.QUIRE ? process.env.QUIRE : 'quire';
	readonly #flags: string[];
	#listen = '127.0.0.1:0';
	#http = '127.0.0.1:0';
	#running: { child: ChildProcess; exited: Promise<unknown> } | undefined;

	private constructor(flags: string[]) {
		this.#flags = flags;
	}

	/** Starts a broker with these flags of `quire serve`, and waits until it is ready. */
	static async start(...flags: string[]): Promise<TestBroker> {
		const broker = new TestBroker(flags);
		try {
			await broker.restart();
		} catch (error) {
			await broker.close();
			throw error;
		}
		return broker;
	}

	/** The address for a client. With the flag `--secure`, it is the administrator's credential URL. */
	get url(): string {
		const credentials = join(this.directory, 'admin-url');
		return existsSync(credentials) ? readFileSync(credentials, 'utf8').trim() : `http://${this.#http}`;
	}

	/** Returns a client of this broker. */
	client(options: Options = {}): Quire {
		return new Quire(this.url, { httpPort: Number(this.#http.split(':').at(-1)), ...options });
	}

	/** Runs a command of the `quire` program against this broker, such as `run('apply', '-f', 'quire.yaml')`, and returns its output. */
	async run(...args: string[]): Promise<string> {
		const env = { ...environment(), QUIRE_ADDR: this.url.startsWith('quire://') ? this.url : this.#listen };
		const command = promisify(execFile)(this.#program, args, { env });
		command.child.stdin?.end();
		return (await command).stdout.trim();
	}

	/** Ends the process at once, as a crash would. */
	async kill(): Promise<void> {
		this.#running?.child.kill('SIGKILL');
		await this.#running?.exited;
	}

	/** Kills the broker if it is running, and starts it with the same data and ports. */
	async restart(): Promise<void> {
		await this.kill();
		const args = ['serve', '--data', this.directory, '--listen', this.#listen, '--http', this.#http, ...this.#flags];
		const child = spawn(this.#program, args, { env: environment(), stdio: ['ignore', 'ignore', 'pipe'] });
		const killOnExit = () => child.kill('SIGKILL');
		process.once('exit', killOnExit);
		const exited = new Promise((resolve) => child.once('close', resolve)).finally(() => process.off('exit', killOnExit));
		this.#running = { child, exited };
		const ready = await readyLine(child, this.#program);
		this.#listen = / listen=(\S+)/.exec(ready)?.[1] ?? this.#listen;
		this.#http = / http=(\S+)/.exec(ready)?.[1] ?? this.#http;
	}

	/** Kills the broker and deletes its data. */
	async close(): Promise<void> {
		await this.kill();
		rmSync(this.directory, { recursive: true, force: true });
	}
}

/** Leaves out Quire's own variables, which could make a test's broker or command use a real cluster. */
function environment(): NodeJS.ProcessEnv {
	return Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUIRE_')));
}

/** Waits for the line with which a broker announces its addresses, and discards its log from then on. */
async function readyLine(child: ChildProcess, program: string): Promise<string> {
	let log = '';
	let timer: NodeJS.Timeout | undefined;
	try {
		return await new Promise((resolve, reject) => {
			const fail = () => {
				reject(new Error(`the broker did not start: ${log.slice(-2000).trim()}`));
			};
			timer = setTimeout(fail, startTimeout);
			child.once('close', fail).once('error', (cause) => {
				reject(new Error(`cannot run ${program}: install Quire, or set QUIRE to the path of \`quire\``, { cause }));
			});
			child.stderr?.on('data', (chunk) => {
				log += String(chunk);
				const line = /^quire ready.*\n/m.exec(log);
				if (line) {
					resolve(line[0]);
				}
			});
		});
	} finally {
		clearTimeout(timer);
		child.stderr?.removeAllListeners('data').resume();
	}
}
