// Groups of several members, with eager, cooperative and static rebalancing.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { confluent, franz, java, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { Group, Members, PARTITIONS } from './members.js';
import { SteadyProducer } from './producer.js';
import { content } from './records.js';

const TOPIC = 'shared';
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

test('groups rebalance, and keep consuming while each broker is killed in turn', async (t) => {
	await cluster.createTopic(TOPIC, PARTITIONS);
	const groups = [java, confluent].flatMap((library) => {
		const driver = new Members(t, library, cluster.brokers, TOPIC);
		return ['eager', 'cooperative', 'static'].map((style) => new Group(driver, `${library.name}-${style}`, style));
	});
	const all = (action, style) => Promise.all(groups.filter((group) => !style || group.style === style).map(action));
	const producer = new SteadyProducer(t, franz, cluster.brokers, TOPIC);
	async function progress() {
		await producer.progress();
		await all((group) => group.receive([...producer.acknowledged]));
	}
	await all((group) => group.join('a', 'b'));
	await progress();

	await t.test('a third member takes its share, and cooperative members give up only that', async () => {
		for (const member of groups.flatMap((group) => group.members)) member.revoked = 0;
		await all((group) => group.join('c'));
		await progress();
		await all((group) => assert.deepEqual(group.revoked, [1, 1, 0], group.name), 'cooperative');
	});

	await t.test('a static member restarts without a rebalance', () =>
		all(async (group) => {
			const state = () => ({ revoked: group.revoked, partitions: new Set(group.members.at(-1).partitions) });
			const before = state();
			await group.stop(group.members.slice(-1));
			await group.join('c');
			assert.deepEqual(state(), before, group.name);
		}, 'static'),
	);

	// One of the three is each group's coordinator.
	for (const [i, address] of cluster.brokers.split(',').entries()) {
		await t.test(`all groups consume while broker ${i + 1} is down, without a rebalance`, async () => {
			const before = groups.map((group) => group.revoked);
			await cluster.whileKilled(address, progress);
			assert.deepEqual(groups.map((group) => group.revoked), before);
		});
	}

	await t.test('every group has received every record at its offset, and has committed all', async () => {
		await producer.stop();
		const stored = await kcat.read(cluster.brokers, TOPIC);
		await all((group) => group.receive(stored.map(content)));
		await all((group) => group.stop());
		await all((group) => assert.deepEqual(group.records, new Set(stored), group.name));
		const lags = (await cluster.json(['readers', TOPIC])).map(({ name, lag_records: lag }) => [name, lag]);
		assert.deepEqual(lags.sort(), groups.map(({ name }) => [name, 0]).sort());
	});
});
