// The last hour of queues and groups, and the offsets of Kafka groups and records.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, eventually } from '../support/cluster.js';
import { argumentsOf } from '../support/shell.js';

let browser, cluster, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
	await cluster.run('topic', 'create', 'idle');
	await cluster.run('queue', 'reset', 'idle', 'q', '--to', 'start');
	await cluster.run('group', 'reset', 'idle', 'g', '--to', 'start');
	await cluster.run('topic', 'create', 'orders', '--partitions', '2');
	await cluster.append('orders', Array.from({ length: 20 }, (_, i) => ({ key: `k${i}`, value: `order-${i}.` })));
	tab = await Tab.open(browser, cluster.nodes[1].url);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

const cells = async (row) => (await row.getByRole('cell').allInnerTexts()).map((text) => text.trim());
const partitionRow = (n) => tab.page.getByRole('region', { name: 'Partitions' }).getByRole('row').nth(n + 1);

test('a Kafka group shows its offsets by partition, and is reset', async () => {
	await cluster.run('group', 'reset', 'orders', 'billing', '--kafka', '--partition', '0', '--offset', '1');
	const ends = (await cluster.get('topics/orders/kafka-groups/billing')).partitions.map((p) => p.end_offset);
	const shows = (n, ...want) => eventually(`partition ${n} with ${want}`, async () => (await cells(partitionRow(n))).slice(3).join() === want.join());
	await tab.go('/topics/orders/kafka-groups/billing');
	await shows(0, 1, ends[0], ends[0] - 1);
	await shows(1, 'none', ends[1], '–');

	await tab.begin('Reset', { Partitions: { option: '1' }, 'Move to': { option: 'offset' }, Offset: '999' });
	await tab.sees(`The offset in partition 1 must be between 0 and ${ends[1]}, got 999`, tab.dialog);
	await tab.dialog.getByLabel('Offset', { exact: true }).fill('2');
	await tab.sees('This skips 2 records', tab.dialog);
	assert.deepEqual(tab.writes, []);
	await tab.submit('Reset 1 partition of billing');
	await shows(1, 2, ends[1], ends[1] - 2);

	await tab.begin('Reset', { 'Move to': { option: 'end' } });
	await tab.submit('Reset 2 partitions of billing');
	await tab.seesStat('Lag', '0');

	// The commands that the forms have shown do the same.
	const shown = [...tab.commands].find((line) => line.includes('--offset 2'));
	await cluster.run(...argumentsOf(shown).map(String));
	await shows(1, 2, ends[1], ends[1] - 2);
	tab.assertNoErrors(/status of 400/);
});

test('a record in a partition shows its partition and offset', async () => {
	const [{ kafka, value }] = await cluster.json('consume', 'orders', '--last', '1', '--ids');
	await tab.go('/topics/orders/records');
	await tab.row(value).waitFor();
	assert.deepEqual((await cells(tab.row(value))).slice(1, 3), [String(kafka.partition), String(kafka.offset)]);
	await tab.row(value).getByRole('link').click();
	await tab.sees('Offset', tab.dialog);
	assert.match(await tab.dialog.locator('dl').first().innerText(), new RegExp(`Partition\\s+${kafka.partition}\\s+Offset\\s+${kafka.offset}\\s`));
	await tab.page.keyboard.press('Escape');
	tab.assertNoErrors();
});

/** Returns the heights of the points of the chart's first series, for each unbroken line. */
async function lines() {
	const all = await tab.page.locator('.chart g.series-0 polyline').evaluateAll((list) => list.map((line) => line.getAttribute('points')));
	return all.map((points) => points.split(' ').map((point) => Number(point.split(',')[1])));
}

for (const [kind, route] of [['queue', 'topics/idle/queues/q'], ['group', 'topics/idle/groups/g']]) {
	test(`the chart of a ${kind} without consumers shows the time before the page was opened`, async () => {
		// A move to another node makes the history begin again, so all steps are repeated.
		await eventually('a rising line', async () => {
			if ((await cluster.get(`${route}/history`)).points.length < 2) return false;
			await tab.go('/topics');
			await tab.sees('orders');
			await cluster.append('idle', [{ value: 'a' }, { value: 'b' }]);
			await tab.go(`/${route}`);
			await tab.sees('no data before');
			// The backlog has not changed since the page was opened, so a lower point must be from the broker.
			return (await lines()).some((heights) => heights[0] > heights.at(-1));
		}, 300_000);
		tab.assertNoErrors();
	});
}

test('a chart shows gaps, and works without the history', async () => {
	const point = (minutes, more) => ({ time: new Date(Date.UTC(2020, 0, 1, 0, minutes)).toISOString(), lag_records: minutes, ...more });
	const json = { from: point(0).time, to: point(60).time, points: [point(0), point(1), point(59, { after_gap: true }), point(60)], limited: true };
	await tab.go('/');
	await tab.page.route(/\/history$/, (route) => route.fulfill({ json }));
	await tab.go('/topics/idle/groups/g');
	await tab.sees('last hour, with gaps; the node has too many readers to record all');
	assert.equal((await lines())[0].length, 2);
	assert.ok((await tab.page.locator('.chart .gap').count()) > 0);

	await tab.page.route(/\/history$/, (route) => route.fulfill({ status: 501, json: { code: 'not_supported', detail: 'too old' } }));
	await tab.go('/topics/idle/queues/q');
	await tab.sees('the last hour is unavailable');
	await eventually('a line', async () => (await lines()).length > 0);
	await tab.page.unrouteAll({ behavior: 'ignoreErrors' });
	tab.assertNoErrors(/status of 501/);
});
