import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { jvm, kcat } from './clients.js';
import { freeAddresses } from './cluster.js';
import { Process, run } from './process.js';

/** Starts a single Apache Kafka broker for the duration of a test, and returns its address. It creates topics on first use. */
export async function startApacheKafka(t, partitions) {
	const dir = await mkdtemp(join(tmpdir(), 'quire-apache-'));
	const [address, controller] = await freeAddresses(2);
	const settings = join(dir, 'server.properties');
	await writeFile(
		settings,
		`process.roles=broker,controller
		node.id=1
		listeners=PLAINTEXT://${address},CONTROLLER://${controller}
		controller.listener.names=CONTROLLER
		controller.quorum.voters=1@${controller}
		log.dirs=${join(dir, 'data')}
		log.cleaner.enable=false
		num.partitions=${partitions}
		group.initial.rebalance.delay.ms=0
		offsets.topic.num.partitions=1
		offsets.topic.replication.factor=1
		transaction.state.log.num.partitions=1
		transaction.state.log.replication.factor=1
		transaction.state.log.min.isr=1`,
	);
	await run([...jvm('kafka.tools.StorageTool'), 'format', `--cluster-id=${randomBytes(16).toString('base64url')}`, '--config', settings]);
	const broker = new Process(t, [...jvm('kafka.Kafka'), settings]);
	t.after(() => broker.kill().then(() => rm(dir, { recursive: true })));
	await broker.until('Apache Kafka to start', () => kcat.metadata(address, []).then(Boolean, () => false));
	return address;
}
