// The console erases keys from a log.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster } from '../support/cluster.js';

let browser, cluster, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
	await cluster.run('topic', 'create', 'orders');
	await cluster.append('orders', ['zoë-17', 'bob', 'zoë-17'].map((key) => ({ key, value: 'v' })));
	tab = await Tab.open(browser, cluster.nodes[0].url);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

test('keys are counted, confirmed and erased, and appear in no URL or log', async () => {
	await tab.go('/topics/orders/settings');
	await tab.begin('Erase keys', { Keys: 'bob' });
	await tab.submit('removes 1 record (1 of 1 key found)');
	await tab.dialog.getByLabel('Keys', { exact: true }).fill('zoë-17\n\nnobody\n');
	await tab.seesNo('permanently removes');
	await tab.submit('removes 2 records (1 of 2 keys found)');
	assert.equal((await cluster.get('topics/orders/erasures')).last, 0);
	assert.ok(await tab.button('Erase', tab.dialog).isDisabled());
	await tab.dialog.getByLabel('Type orders to confirm').fill('orders');
	await tab.submit('Started erasure 1');
	await tab.sees('All erasures are done');
	assert.deepEqual((await cluster.json('consume', 'orders')).flatMap((r) => r.key ?? []), ['bob']);
	assert.doesNotMatch([...tab.writes, tab.page.url(), ...cluster.nodes.map((n) => n.log())].join(), /zoë|zo%C3/);
	tab.assertNoErrors();
});

test('an erasure names the node that it waits for', async () => {
	await cluster.nodes[2].stop('SIGTERM');
	await cluster.run('topic', 'erase-key', 'orders', 'bob', '--wait', '0');
	await tab.sees('Node n3 is down');
	await tab.sees('1 of 2 done');
});
