import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Broker } from '../../scenarios/broker.js';
import { lines, run, until } from './process.js';

const NODES = 3;

/** Returns distinct free loopback addresses: consecutive ones from FIRST_PORT if it is set, or else any. */
async function freeAddresses(count) {
	const first = Number(process.env.FIRST_PORT);
	const servers = Array.from({ length: count }, (_, i) => createServer().listen(first ? first + i : 0, '127.0.0.1'));
	try {
		await Promise.all(servers.map((server) => once(server, 'listening')));
		return servers.map((server) => `127.0.0.1:${server.address().port}`);
	} finally {
		await Promise.all(servers.map((server) => once(server.close(), 'close')));
	}
}

/** Cluster is three brokers with Kafka ports. */
export class Cluster {
	/** The Kafka addresses of all nodes, including killed ones, separated by commas. */
	brokers;
	#dir;
	/** The running brokers by Kafka address. */
	#nodes = new Map();

	async start() {
		this.#dir = await mkdtemp(join(tmpdir(), 'quire-kafka-'));
		const secret = join(this.#dir, 'secret');
		await writeFile(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
		const addresses = await freeAddresses(4 * NODES);
		const [kafka, peer, native, http] = Array.from({ length: 4 }, () => addresses.splice(0, NODES));
		this.brokers = kafka.join();
		const shared = ['--join', peer.join(), '--secret-file', secret, '--memory', '512MiB'];
		await Promise.all(
			kafka.map(async (address, i) => {
				const own = ['--node', `n${i + 1}`, '--kafka', address, '--peer', peer[i], '--listen', native[i], '--http', http[i]];
				this.#nodes.set(address, await Broker.create(...own, ...shared));
			}),
		);
		await until('all nodes to be listed', async () => (await this.#metadata()).brokers.length === NODES);
	}

	async remove() {
		await Promise.all([...this.#nodes.values()].map((node) => node.remove()));
		await rm(this.#dir, { recursive: true, force: true });
	}

	/** Runs the command line against a running node, and returns the lines that it prints. */
	async quire(args, input) {
		const [node] = this.#nodes.values();
		return lines((await run([process.env.QUIRE, ...args, '--addr', node.nativeAddress], input)).stdout);
	}

	/** Returns a topic's records as the native protocol reads them, each as KEY|VALUE|HEADERS. */
	async records(topic) {
		const objects = (await this.quire(['consume', topic, '--json'])).map((line) => JSON.parse(line));
		return objects
			.filter(({ type }) => type === 'record')
			.map(({ key, value, headers }) => [key, value, Object.entries(headers).map((pair) => pair.join('='))].join('|'));
	}

	/** Kills the node that leads the most partitions of a topic with SIGKILL, and returns how many it led. */
	async killLeader(topic) {
		const { brokers, topics } = await this.#metadata('-t', topic);
		const led = ({ id }) => topics[0].partitions.filter(({ leader }) => leader === id).length;
		const [victim] = brokers.sort((a, b) => led(b) - led(a));
		const node = this.#nodes.get(victim.name);
		this.#nodes.delete(victim.name);
		await node.remove();
		return led(victim);
	}

	async #metadata(...flags) {
		return JSON.parse((await run(['kcat', '-b', this.brokers, '-L', '-J', '-m', '30', ...flags])).stdout);
	}
}
