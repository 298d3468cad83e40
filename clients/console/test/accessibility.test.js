// Checks every page and dialog with axe-core, in both themes. With SCREENSHOTS=DIR, it also saves a picture of each.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';

import axe from 'axe-core';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster } from '../support/cluster.js';

let browser, cluster, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start({ secure: true })]);
	const run = (line) => cluster.run(...line.split(' '));
	for (const line of [
		'topic create orders', 'topic create sessions --type cache', 'topic create visits --type counter', 'tenant create acme storage=1GiB',
		'cache put sessions ada {"cart":[1,true,"x"]}', 'counter add visits home 3', 'access role auditors --allow read:*',
		'tenant share default/default/orders acme', 'group reset orders audit --to start',
		...[1, 2, 3, 4].map((id) => `produce orders --key k${id} --value {"id":${id},"note":"\u202e"} --header region=eu`),
		'topic create events --partitions 2', 'produce events --key k --value v', 'group reset events mirror --kafka --to start',
		'topic split orders', 'group pause orders audit',
	]) await run(line);
	const claim = async () => (await cluster.json('queue', 'claim', 'orders', 'billing', '--wait', '20s', '--lease', '1h'))[0].receipt;
	await run(`queue reject orders billing ${await claim()} --reason timeout`);
	await run(`queue nack orders billing ${await claim()} --delay 1h --reason busy`);
	await claim();
	tab = await Tab.open(browser, cluster.nodes[0].url);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

/** Returns the serious violations of the current view. */
async function violations(name) {
	await tab.page.locator('.loading').first().waitFor({ state: 'detached' });
	if (!(await tab.page.evaluate('Boolean(window.axe)'))) await tab.page.evaluate(axe.source);
	const found = [];
	for (const colorScheme of ['light', 'dark']) {
		await tab.page.emulateMedia({ colorScheme });
		const results = await tab.page.evaluate(() => window.axe.run({ resultTypes: ['violations'], preload: false }));
		for (const { id, impact, nodes } of results.violations) {
			if (['serious', 'critical'].includes(impact)) found.push(`${name}, ${colorScheme}: ${id}: ${nodes[0].html.slice(0, 200)} ${nodes[0].failureSummary}`);
		}
		if (process.env.SCREENSHOTS) await tab.page.screenshot({ path: join(process.env.SCREENSHOTS, `${name.replace(/\W+/g, '_')}-${colorScheme}.png`) });
	}
	return found;
}

const queue = '/topics/orders/queues/billing';
const click = (name) => () => tab.button(name).first().click();
const open = (text) => () => tab.row(text).getByRole('link').first().click();

/** Each view is a route, a text that shows that it has loaded, and the steps that open its dialogs. */
const views = [
	['/', 'has 1 dead letter', () => tab.page.keyboard.press('Control+k').then(() => tab.page.keyboard.type('i')).then(() => tab.sees('queue of orders', tab.dialog))],
	['/topics', 'visits', click('Create topic')],
	['/topics/orders/records?contains=ID', 'Searched 4 records', open('k1')],
	['/topics/orders/records?live=1', 'k4', click('Write record')],
	['/topics/orders/ranges', 'Split', click('Split')],
	['/topics/orders/readers', 'billing'],
	['/topics/orders/settings', 'retention-age', click('Change'), click('Delete topic')],
	['/topics/sessions', 'ada', open('ada'), click('Add key')],
	['/topics/visits', 'home'],
	['/topics/missing', 'There is no topic'],
	['/queues', 'billing'],
	[queue, 'timeout', () => open('"id"')().then(() => tab.sees('Failed attempts')), click('Redrive all'), click('Reset')],
	[`${queue}?tab=leased`, 'Lease ends'],
	[`${queue}?tab=ready`, 'k4'],
	[`${queue}?tab=retrying&reason=busy`, 'Attempts', () => open('"id"')().then(() => tab.sees('It waits for a retry'))],
	[`${queue}?tab=job`, 'Enter the ID of a record'],
	[`${queue}?tab=workers`, 'Last claim'],
	[`${queue}?tab=settings`, 'backoff'],
	['/groups', 'audit'],
	['/topics/orders/groups/audit', 'No members'],
	['/topics/events/kafka-groups/mirror', 'Committed', () => click('Reset')().then(() => tab.sees('New offset'))],
	['/nodes', 'n3'],
	['/clients', 'Disconnect'],
	['/access', 'New token', click('Create identity')],
	['/access?tab=roles', 'auditors'],
	['/access?tab=tenants', 'acme'],
	['/access?tab=shares', 'Readable by tenant'],
];

test('the login page has no serious violations', async () => {
	await tab.go('/');
	await tab.page.getByLabel('Token').fill('wrong');
	await tab.button('Log in').click();
	await tab.page.getByRole('alert').waitFor();
	const found = await violations('login');
	await tab.page.getByLabel('Token').fill(cluster.address);
	await tab.button('Log in').click();
	await tab.button('Log out').waitFor();
	assert.deepEqual(found, []);
});

for (const [route, text, ...dialogs] of views) {
	test(`${route} has no serious violations`, async () => {
		await tab.go(route);
		await tab.sees(text, tab.page.getByRole('main'));
		const found = await violations(route);
		for (const [i, show] of dialogs.entries()) {
			await show();
			await tab.dialog.waitFor();
			found.push(...(await violations(`${route} dialog ${i}`)));
			await tab.page.keyboard.press('Escape');
			await tab.dialog.waitFor({ state: 'detached' });
		}
		assert.deepEqual(found, []);
	});
}

test('a dead node and stale figures cause no serious violations', async () => {
	await tab.go('/');
	await cluster.nodes[2].stop();
	await tab.sees('Node n3 is down');
	const found = await violations('dead node');
	await cluster.nodes[0].stop();
	await tab.sees('which serves this console');
	assert.deepEqual([...found, ...(await violations('stale'))], []);
});
