// Groups whose partitions the broker assigns: group.protocol=consumer, or KIP-848.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { confluent, franz, java, kcat } from './clients.js';
import { Cluster } from './cluster.js';
import { Group, Members, PARTITIONS } from './members.js';
import { SteadyProducer } from './producer.js';
import { content, records } from './records.js';

const libraries = [java, confluent, franz];
const cluster = new Cluster();

before(() => cluster.start());
after(() => cluster.remove());

/** Creates a topic and a group of each library, and returns a function that runs an action for all groups at once. */
async function createGroups(t, topic) {
	await cluster.createTopic(topic, PARTITIONS);
	const groups = libraries.map((library) => new Group(new Members(t, library, cluster.brokers, topic), `${topic}-${library.name}`, 'consumer'));
	return (action) => Promise.all(groups.map(action));
}

test('a group keeps its offsets when it changes its protocol, in both directions', async (t) => {
	const topic = 'changing';
	const all = await createGroups(t, topic);
	for (const [round, style] of ['eager', 'consumer', 'eager'].entries()) {
		const written = records(`round-${round}`);
		const expected = written.map((line) => `${line}|codec=none`).sort();
		await franz.produce(cluster.brokers, topic, 'none', written);
		await all(async (group) => {
			group.style = style;
			await group.join(round);
			await group.receive(expected);
			await group.stop();
			assert.deepEqual(group.members.at(-1).records.map(content).sort(), expected, `${group.name}, ${style}`);
		});
	}
});

test('groups keep consuming while brokers and members are killed', async (t) => {
	const topic = 'shared';
	const all = await createGroups(t, topic);
	const producer = new SteadyProducer(t, franz, cluster.brokers, topic);
	async function progress() {
		await producer.progress();
		await all((group) => group.receive([...producer.acknowledged]));
	}
	await all((group) => group.join('a', 'b'));
	await progress();

	// Each group's third member has another library than the first two.
	const guests = libraries.map((_, i) => new Members(t, libraries.at(i - 1), cluster.brokers, topic));
	await t.test('a third member takes its share, and the others give up only that', () =>
		all(async (group, i) => {
			for (const member of group.members) member.revoked = 0;
			await group.joinFrom(guests[i], 'c');
			assert.deepEqual(group.revoked, [1, 1, 0], group.name);
		}),
	);

	for (const [i, address] of cluster.brokers.split(',').entries()) {
		await t.test(`all groups consume while broker ${i + 1} is down, without a rebalance`, async () => {
			const before = await all((group) => group.revoked);
			await cluster.whileKilled(address, progress);
			assert.deepEqual(await all((group) => group.revoked), before);
		});
	}

	await t.test('the others take over the partitions of a killed member', async () => {
		await Promise.all(guests.map((guest) => guest.kill()));
		await producer.progress();
		await producer.stop();
		await all((group) => group.balanced());
	});

	await t.test('every group has received every record at its offset, and has committed all', async () => {
		const stored = await kcat.read(cluster.brokers, topic);
		await all((group) => group.receive(stored.map(content)));
		await all((group) => group.stop());
		await all((group) => assert.deepEqual(group.records, new Set(stored), group.name));
		const lags = (await cluster.json(['readers', topic])).map(({ name, lag_records: lag }) => [name, lag]);
		assert.deepEqual(lags.sort(), (await all(({ name }) => [name, 0])).sort());
	});
});
