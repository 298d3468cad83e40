import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';

/** The environment without settings that are meant for another broker. */
export const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUIRE_')));

export function quirePath() {
	if (!process.env.QUIRE) throw new Error('set QUIRE to the path of a quire binary');
	return process.env.QUIRE;
}

/** Calls `check` until it returns a true value without throwing, and returns that value. */
export async function eventually(what, check, timeout = 60_000) {
	const deadline = Date.now() + timeout;
	for (let cause; ; await delay(100)) {
		try {
			const result = await check();
			if (result) return result;
		} catch (error) {
			cause = error;
		}
		if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`, { cause });
	}
}

/** Starts quire, and waits until its output matches `ready`. */
export async function startQuire(args, ready, env = {}) {
	const child = spawn(quirePath(), args, { stdio: ['ignore', 'pipe', 'pipe'], env: { ...environment, ...env } });
	const exited = once(child, 'exit');
	const stop = (signal = 'SIGKILL') => (child.kill(signal), exited);
	process.once('exit', () => child.kill('SIGKILL'));
	let output = '';
	const match = await new Promise((resolve, reject) => {
		const onData = (chunk) => {
			output = (output + chunk).slice(-20_000);
			const found = ready.exec(output);
			if (found) resolve(found);
		};
		child.stdout.on('data', onData);
		child.stderr.on('data', onData);
		exited.then(() => reject(new Error(`quire ${args[0]} exited: ${output}`)), reject);
	});
	return { match, stop, log: () => output, signal: (name) => child.kill(name) };
}

/** Cluster is three `quire serve` processes on loopback. */
export class Cluster {
	nodes = [];
	/** The address for the command line. With logins, it is the administrator's credential URL. */
	address;
	#dir;
	#secure;
	#kept;
	#flags;

	/**
	 * Starts a cluster with temporary data, on free ports. With `kept`, it uses the directory `kept.dir`, which may hold an
	 * earlier run's data, and nine ports from `kept.port`, so that the nodes find each other again. `flags` are passed
	 * to every node.
	 */
	static async start({ secure = false, kept = undefined, flags = [] } = {}) {
		const cluster = new Cluster();
		[cluster.#secure, cluster.#kept, cluster.#flags] = [secure, kept, flags];
		cluster.#dir = kept?.dir ?? (await mkdtemp(join(tmpdir(), 'quire-console-')));
		const secret = join(cluster.#dir, 'secret');
		const restarted = existsSync(secret);
		if (restarted) {
			cluster.nodes = await Promise.all([1, 2, 3].map((number) => cluster.#startNode(number, [])));
		} else {
			await mkdir(cluster.#dir, { recursive: true });
			await writeFile(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
			cluster.nodes = [await cluster.#startNode(1, [])];
		}
		cluster.address = secure ? (await readFile(join(cluster.#dir, 'n1', 'admin-url'), 'utf8')).trim() : cluster.nodes[0].listen;
		if (!restarted) {
			const [{ peer }] = await cluster.json('cluster', 'nodes');
			cluster.nodes.push(...(await Promise.all([2, 3].map((number) => cluster.#startNode(number, ['--join', peer])))));
		}
		await eventually('three voters', async () => {
			const nodes = await cluster.json('cluster', 'nodes');
			return nodes.filter((n) => n.alive && ['leader', 'voter'].includes(n.role)).length === 3;
		});
		return cluster;
	}

	async #startNode(number, flags) {
		const name = `n${number}`;
		const port = (i) => (this.#kept ? this.#kept.port + 3 * (number - 1) + i : 0);
		const ports = ['listen', 'peer', 'http'].flatMap((flag, i) => [`--${flag}`, `127.0.0.1:${port(i)}`]);
		const paths = ['--data', join(this.#dir, name), '--secret-file', join(this.#dir, 'secret')];
		const args = ['serve', '--node', name, ...paths, ...ports, ...flags, ...this.#flags, ...(this.#secure ? ['--secure'] : [])];
		const { match, ...control } = await startQuire(args, /^quire ready listen=(\S+) http=(\S+).*\n/m);
		return { name, listen: match[1], url: `${this.#secure ? 'https' : 'http'}://${match[2]}`, ...control };
	}

	/** Runs a quire command against the cluster and returns its output. */
	async run(...args) {
		return (await promisify(execFile)(quirePath(), args, { env: { ...environment, QUIRE_ADDR: this.address } })).stdout;
	}

	/** Runs a quire command and returns its lines of JSON. */
	async json(...args) {
		return parseLines(await this.run(...args, '--json'));
	}

	/** Sends a request to the first node of a cluster without logins, and returns the text of the response. */
	async send(method, route, body, headers = {}) {
		const encoded = body?.constructor === Object ? JSON.stringify(body) : body;
		const response = await fetch(`${this.nodes[0].url}/v1/${route}`, { method, body: encoded, headers });
		const text = await response.text();
		if (!response.ok) throw new Error(`${method} ${route}: ${text}`);
		return text;
	}

	/** Returns the JSON response to a GET request. */
	async get(route) {
		return JSON.parse(await this.send('GET', route));
	}

	append(topic, records) {
		const lines = records.map((record) => `${JSON.stringify(record)}\n`).join('');
		return this.send('POST', `topics/${topic}/records`, lines, { 'Content-Type': 'application/x-ndjson' });
	}

	/** Stops the nodes, and deletes their data unless it is kept. */
	async remove() {
		await Promise.all(this.nodes.map((node) => node.stop(this.#kept ? 'SIGTERM' : 'SIGKILL')));
		if (!this.#kept) await rm(this.#dir, { recursive: true, force: true });
	}
}

export const parseLines = (text) => text.split('\n').filter(Boolean).map((line) => JSON.parse(line));
