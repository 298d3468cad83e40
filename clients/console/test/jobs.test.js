// The lists of a queue's jobs and dead letters.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, eventually, parseLines } from '../support/cluster.js';

const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';

let browser, cluster, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
	tab = await Tab.open(browser, cluster.nodes[0].url);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

const claim = async (topic, max, wait = '20s') => parseLines(await cluster.send('POST', `topics/${topic}/queues/q/claim?max=${max}&wait=${wait}&lease=10m`));
const settle = (topic, body) => cluster.send('POST', `topics/${topic}/queues/q/settle`, body);

const shown = () => tab.page.locator('td.fill').allInnerTexts();

/** Waits until the list shows exactly these values, in this order. */
const listed = (...values) => eventually(`the values ${values}`, async () => (assert.deepEqual(await shown(), values), true));

async function screenshot(name) {
	if (process.env.SCREENSHOTS) await tab.page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), fullPage: true });
}

test('each state that is counted has a list', async () => {
	await cluster.run('topic', 'create', 'states');
	await cluster.run('queue', 'set', 'states', 'q', 'order=key');
	await cluster.append('states', ['a1', 'b1', 'a2'].map((value) => ({ key: value[0], value })));
	const [failing] = await claim('states', 1);
	await claim('states', 1);
	await settle('states', { nack: [failing.receipt], delay: '1h' });
	await cluster.append('states', [{ key: 'c', value: 'c1' }, { key: 'c', value: 'c2' }, { value: 'later', not_before: '2100-01-01T00:00:00Z' }]);
	await tab.go('/topics/states/queues/q');
	for (const [name, values] of Object.entries({ Ready: ['c1'], 'In flight': ['b1'], Delayed: ['later'], Blocked: ['a2', 'c2'], Retrying: ['a1'] })) {
		await tab.link(name).click();
		// The order depends on which jobs are in memory, on disk or unread.
		await eventually(`the list ${name}`, async () => (assert.deepEqual((await shown()).sort(), values), true));
		await screenshot(name);
	}
	await tab.sees(failing.id);
	await tab.sees('quire queue job list states q --state retrying');
	tab.assertNoErrors();
});

test('dead letters are in time order, searchable and known by the ID of their job', async () => {
	await cluster.run('topic', 'create', 'letters');
	const values = Array.from({ length: 30 }, (_, i) => `job-${i}.`);
	await cluster.append('letters', values.map((value) => ({ value })));
	const jobs = [];
	while (jobs.length < values.length) jobs.push(...(await claim('letters', values.length)));
	for (const [i, job] of [...jobs.entries()].reverse()) {
		await settle('letters', { reject: [job.receipt], reason: i === 7 ? `${markup}\u202e` : 'timeout' });
		await eventually('the dead letter', async () => (await cluster.get(`topics/letters/queues/q/jobs/${job.id}`)).died);
	}
	await tab.go('/topics/letters/queues/q');
	await listed(...values.slice(0, 25));
	await screenshot('dead');
	await tab.link('Next page').click();
	await listed(...values.slice(25));
	await tab.link('Oldest first').click();
	await listed(...values.slice(5).reverse());

	const search = tab.page.getByRole('searchbox', { name: 'Search dead letters' });
	await search.fill('nothing like it');
	await tab.sees('No dead letter matches');
	await search.fill('<SCRIPT>');
	await listed('job-7.');
	await tab.row('job-7.').getByRole('link').click();
	await tab.sees(markup, tab.dialog);
	await screenshot('letter');
	assert.equal(await tab.page.locator('main img, main script, dialog img, dialog script').count(), 0);
	await tab.begin('Redrive', {}, tab.dialog);
	await tab.sees(`quire queue dead redrive letters q ${jobs[7].id}`, tab.dialog);
	await tab.submit('Redrove 1 dead letter');

	await tab.go('/topics/letters/queues/q?since=1h&search=JOB-29');
	await listed('job-29.');
	await tab.go('/topics/letters/queues/q?until=1h');
	await tab.sees('No dead letter matches');
	tab.assertNoErrors();
});

test('a search that is not finished says so', async () => {
	const unfinished = '{"type":"cursor","cursor":"next","incomplete":true,"scanned":262144}\n';
	await tab.page.route(/\/(dead|jobs)\?/, (route) => {
		if (!route.request().url().includes('from=next')) route.fulfill({ body: unfinished, contentType: 'application/x-ndjson' });
	});
	await tab.go('/topics/letters/queues/q?search=rare');
	await tab.sees('Still searching: read 262,144 dead letters');
	await tab.link('Blocked').click();
	await tab.sees('The search has covered only a part of the queue');
	await tab.link('Search further').waitFor();
	await tab.seesNo('No job is blocked');
	await tab.page.unrouteAll({ behavior: 'ignoreErrors' });
});
