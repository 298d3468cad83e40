// Members of groups outlive a promotion that loses records which they have read. These clients check no leader epochs, so only the
// fencing of their groups takes them back.
import { join } from 'node:path';
import { test } from 'node:test';
import { Broker } from '../../scenarios/broker.js';
import { kafkaGo, libraries } from './clients.js';
import { freeAddresses } from './cluster.js';
import { lines, Process, run, until } from './process.js';

const TOPIC = 'orders';
const LOST = 4;
const values = (kind, count) => Array.from({ length: count }, (_, i) => `${kind}${i}`);
const quire = async (broker, args, input) => lines((await run([process.env.QUIRE, ...args], input, { QUIRE_ADDR: broker.nativeAddress })).stdout);

/** Returns the commands that consume without end, by the names of their groups. */
function consumers(address) {
	const drivers = [kafkaGo, ...libraries.filter(({ name }) => ['sarama', 'kafkajs', 'kafka-python'].includes(name))];
	return [
		...drivers.map(({ name, driver }) => [name, [...driver, 'consume', address, TOPIC, name, '1000']]),
		['kcat', ['kcat', '-b', address, '-E', '-u', '-G', 'kcat', '-X', 'auto.offset.reset=earliest', '-f', '%p|%o|%k|%s\\n', TOPIC]],
	];
}

/** Starts a member. If it exits with an error, it is started once more, as by a supervisor. */
function startMember(t, [name, command]) {
	const member = { name, received: [] };
	void (async () => {
		for (let starts = 0; starts < 2 && !member.done; starts++) {
			if (starts > 0) member.received.push('(restarted)');
			for await (const line of new Process(t, command)) member.received.push(line.split('|')[3]);
		}
	})();
	return member;
}

for (const added of [LOST - 2, LOST + 2]) {
	test(`members skip none of ${added} records that replace ${LOST} lost ones`, async (t) => {
		const start = async (...flags) => {
			const broker = await Broker.create(...flags);
			t.after(() => broker.remove());
			return broker;
		};
		const members = [];
		t.after(() => members.forEach((member) => (member.done = true)));
		const receive = async (want) => {
			for (const { name, received } of members) await until(`${name} to receive ${want}`, () => want.every((v) => received.includes(v)));
		};
		const commit = async (broker, offset) => {
			for (const { name } of members) {
				await until(`${name} to commit ${offset}`, async () => {
					const [group] = await quire(broker, ['group', 'describe', TOPIC, name, '--kafka', '--json']);
					return JSON.parse(group).partitions[0]?.offset === offset;
				});
			}
		};
		const [address] = await freeAddresses(1);
		const primary = await start('--kafka', address);
		const [backups, data] = [join(primary.dir, 'backups'), join(primary.dir, 'standby')];
		const produce = (broker, list) => quire(broker, ['produce', TOPIC, '--key', 'k'], list);
		await quire(primary, ['topic', 'create', TOPIC, '--partitions', '1']);
		await produce(primary, values('kept', 3));
		members.push(...consumers(address).map((consumer) => startMember(t, consumer)));
		await receive(values('kept', 3));
		await commit(primary, 3);

		await quire(primary, ['backup', 'create', backups]);
		await quire(primary, ['standby', 'follow', backups, '--data', data, '--once']);
		await quire(primary, ['standby', 'promote', '--data', data, '--accept-loss']);
		const hidden = await start('--data', data); // its records are there before any member can fetch
		await produce(hidden, values('new', added));
		await hidden.kill();
		await produce(primary, values('lost', LOST));
		await receive(values('lost', LOST));
		await primary.kill();

		const promoted = await start('--data', data, '--kafka', address);
		try {
			await receive(values('new', added));
			await commit(promoted, 3 + added);
		} finally {
			for (const { name, received } of members) t.diagnostic(`${name}: ${received.slice(3 + LOST).join(' ')}`);
			await promoted.kill(); // its data is in the primary's directory
		}
	});
}
