import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { Broker } from '../../scenarios/broker.js';
import { kcat } from './clients.js';
import { lines, run, until } from './process.js';

const NODES = 3;
const PAUSE_MS = 7000;

let nextPort = Number(process.env.FIRST_PORT);

/** Returns distinct free loopback addresses: consecutive ones from FIRST_PORT if it is set, or else any. */
export async function freeAddresses(count) {
	const servers = Array.from({ length: count }, () => createServer().listen(nextPort ? nextPort++ : 0, '127.0.0.1'));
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
	/** The file with the certificate of the cluster's CA. */
	ca;
	#dir;
	/** The running brokers by Kafka address. */
	#nodes = new Map();
	/** The administrator's login and the pin of the CA, if the cluster requires TLS and a login. */
	#admin;

	/** Starts the nodes. With clientCA, the file of a CA for client certificates, they require TLS and a login. */
	async start({ clientCA, flags = [] } = {}) {
		this.#dir = await mkdtemp(join(tmpdir(), 'quire-kafka-'));
		await run([process.env.QUIRE, 'config', 'secrets', this.#secret('')]);
		this.ca = this.#secret('ca.crt');
		const addresses = await freeAddresses(4 * NODES);
		const [kafka, peer, native, http] = Array.from({ length: 4 }, () => addresses.splice(0, NODES));
		this.brokers = kafka.join();
		const shared = ['--join', peer.join(), '--secret-file', this.#secret('secret'), '--memory', '512MiB'];
		if (clientCA) {
			shared.push('--secure', '--tls-client-ca', clientCA);
			shared.push('--ca-keypair-file', this.#secret('ca-keypair.pem'), '--admin-token-file', this.#secret('admin-token'));
			const read = async (name) => (await readFile(this.#secret(name), 'utf8')).trim();
			this.#admin = { token: await read('admin-token'), pin: await read('pin') };
		}
		await Promise.all(
			kafka.map(async (address, i) => {
				const own = ['--node', `n${i + 1}`, '--kafka', address, '--peer', peer[i], '--listen', native[i], '--http', http[i]];
				this.#nodes.set(address, await Broker.create(...own, ...shared, ...flags));
			}),
		);
		await this.#untilAllListed();
	}

	async remove() {
		await Promise.all([...this.#nodes.values()].map((node) => node.remove()));
		await rm(this.#dir, { recursive: true, force: true });
	}

	/** Returns the SASL login for a token of the form NAME.SECRET. */
	login(token) {
		const [user, password] = token.split('.');
		return { KAFKA_CA: this.ca, KAFKA_USER: user, KAFKA_PASSWORD: password };
	}

	/** The HOST:PORT of a running node's native protocol. */
	get nativeAddress() {
		const [node] = this.#nodes.values();
		return node.nativeAddress;
	}

	/** Runs the command line against a running node, and returns the lines that it prints. */
	async quire(args, input) {
		const address = this.#admin ? `quire://${this.#admin.token}@${this.nativeAddress}?pin=${this.#admin.pin}` : this.nativeAddress;
		return lines((await run([process.env.QUIRE, ...args], input, { QUIRE_ADDR: address })).stdout);
	}

	/** Runs the command line with --json, and returns the objects that it prints. */
	async json(args) {
		return (await this.quire([...args, '--json'])).map((line) => JSON.parse(line));
	}

	async createTopic(topic, partitions) {
		await this.quire(['topic', 'create', topic, '--partitions', `${partitions}`]);
	}

	/** Returns a topic's records as the native protocol reads them, each as KEY|VALUE|HEADERS. */
	async records(topic) {
		return (await this.json(['consume', topic]))
			.filter(({ type }) => type === 'record')
			.map(({ key, value, headers }) => [key, value, Object.entries(headers).map((pair) => pair.join('='))].join('|'));
	}

	/** Kills the node that leads the most partitions of a topic with SIGKILL, and returns how many it led. */
	async killLeader(topic) {
		const { brokers, topics } = await this.#metadata(this.brokers, '-t', topic);
		const led = ({ id }) => topics[0].partitions.filter(({ leader }) => leader === id).length;
		const [victim] = brokers.sort((a, b) => led(b) - led(a));
		const node = this.#nodes.get(victim.name);
		this.#nodes.delete(victim.name);
		await node.remove();
		return led(victim);
	}

	/** Kills the node with this Kafka address with SIGKILL, and starts it again when the function has returned. */
	async whileKilled(address, action) {
		const node = this.#nodes.get(address);
		this.#nodes.delete(address);
		await node.kill();
		try {
			await action();
		} finally {
			this.#nodes.set(address, node);
			await node.start();
		}
		await this.#untilAllListed();
	}

	/** Stops the node with this Kafka address for long enough that the others take over its work, and then lets it continue. */
	async pause(address) {
		this.#nodes.get(address).signal('SIGSTOP');
		await setTimeout(PAUSE_MS);
		this.#nodes.get(address).signal('SIGCONT');
		await this.#untilAllListed();
	}

	async #untilAllListed() {
		for (const address of this.#nodes.keys()) {
			await until(`${address} to list all nodes`, async () => {
				// A dead node stays among the brokers for a while, but leaves the in-sync replicas at once.
				const { brokers, topics } = await this.#metadata(address);
				const inSync = ({ replicas, isrs }) => isrs.length === replicas.length;
				return brokers.length === NODES && topics.every(({ partitions }) => partitions.every(inSync));
			});
		}
	}

	#metadata(brokers, ...flags) {
		return kcat.metadata(brokers, flags, this.#admin && this.login(this.#admin.token));
	}

	#secret(name) {
		return join(this.#dir, 'secrets', name);
	}
}
