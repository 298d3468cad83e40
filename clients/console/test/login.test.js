// Drives the console against a cluster with TLS and logins. The tests share the cluster and run in order.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, startQuire } from '../support/cluster.js';
import { startProxy } from '../support/proxy.js';

let browser, cluster, admin, user, token;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start({ secure: true })]);
	for (const topic of ['orders', 'salaries']) await cluster.run('topic', 'create', topic);
	await cluster.run('produce', 'orders', '--key', 'ada', '--value', 'two apples');
	[admin, user] = await Promise.all([Tab.open(browser, cluster.nodes[0].url), Tab.open(browser, cluster.nodes[1].url)]);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

async function logIn(tab, secret) {
	await tab.page.getByLabel('Token').fill(secret);
	await tab.button('Log in').click();
}

test('a login returns to the requested view, and no script can read it', async () => {
	await admin.go('/topics/orders');
	await logIn(admin, 'admin.quire_wrong');
	await admin.page.getByRole('alert').waitFor();
	await logIn(admin, cluster.address);
	await admin.sees('two apples');
	await admin.page.reload();
	await admin.sees('two apples');
	assert.deepEqual(await admin.page.evaluate(() => [document.cookie, localStorage.length, sessionStorage.length]), ['', 0, 0]);
	await admin.go('/');
	await admin.sees('No problems');
	admin.assertNoErrors(/status of 401/);
});

test('an administrator creates an identity and manages tenants', async () => {
	await cluster.run('access', 'role', 'auditors', '--allow', 'read:audit.*');
	await admin.go('/access');
	await admin.begin('Create identity', { Name: 'ann', Rules: 'read:orders' });
	await admin.submit('Copy the token of ann now');
	token = await admin.dialog.getByRole('group', { name: 'Token' }).locator('code').textContent();
	await admin.button('Close').click();
	await admin.sees('read:orders', admin.row('ann'));
	await admin.link('Roles').click();
	await admin.sees('read:audit.*', admin.row('auditors'));
	await admin.link('Tenants').click();
	for (const name of ['acme', 'unused']) {
		await admin.begin('Create tenant', { Name: name, 'Storage quota in GiB': '2' });
		await admin.submit(`Created ${name}`);
	}
	await admin.sees('storage 2.0 GiB', admin.row('acme'));
	await admin.begin('Delete', {}, admin.row('unused'));
	await admin.submit('Deleted unused');
	await cluster.run('topic', 'create', 'acme/default/invoices');
	await cluster.run('tenant', 'share', 'acme/default/invoices', 'default');
	await admin.link('Shared topics').click();
	await admin.link('acme/default/invoices').click();
	await admin.sees('No records');
	admin.assertNoErrors();
});

test('a user sees only permitted topics, and forbidden actions name their permission', async () => {
	await user.go('/topics');
	await logIn(user, token);
	await user.row('orders').waitFor();
	assert.equal(await user.row('salaries').count(), 0);
	await user.begin('Create topic', { Name: 'mine' });
	await user.sees(/Needs .*manage/);
	assert.ok(await user.dialog.locator('[type=submit]').isDisabled());
	await user.button('Cancel').click();
	await user.link('orders').click();
	await user.sees('two apples');
	for (const [tab, action, needs] of [['Records', 'Write record', /Needs .*write/], ['Ranges', 'Split', /Needs .*manage/], ['Settings', 'Delete topic', /Needs .*manage/]]) {
		await user.link(tab).click();
		assert.ok(await user.button(action).isDisabled());
		await user.button(action).focus();
		await user.sees(needs);
		await user.page.keyboard.press('Enter');
		assert.equal(await user.dialog.count(), 0);
	}
	for (const [route, needs] of [['/topics/orders/readers', 'No groups or queues'], ['/queues', 'No queues that you may see'], ['/', /needs .*monitor/], ['/access', /needs .*admin/], ['/nodes', /needs .*monitor/], ['/clients', /needs .*monitor/]]) {
		await user.go(route);
		await user.sees(needs);
	}
	user.assertNoErrors(/status of 401/);
});

test('the overview names what the user cannot see instead of reporting health', async () => {
	await user.go('/');
	await user.sees('No problems among those checked');
	await user.sees('checked only on the topics that you may read');
	await user.sees('Nodes and replicas were not checked');
	assert.equal(await user.page.locator('.notice.ok').count(), 0);
	await cluster.run('queue', 'reject', 'orders', 'billing', (await cluster.json('queue', 'claim', 'orders', 'billing', '--wait', '20s'))[0].receipt);
	await user.page.locator('.notice', { hasText: 'has 1 dead letter' }).getByRole('link').click();
	await user.row('two apples').waitFor();
	for (const action of ['Redrive all', 'Purge']) assert.ok(await user.button(action).isDisabled());
	await user.page.getByTitle('1 problem').waitFor();
	user.assertNoErrors();
});

test('creating an identity never changes an existing one', async () => {
	await cluster.run('access', 'create', 'acme/shop', '--tenant', 'acme', '--allow', 'read,write:invoices');
	await admin.go('/access');
	await admin.begin('Create identity', { Name: 'acme/shop', Rules: 'read:reports' });
	await admin.submit('already exists, and was not changed');
	await admin.button('Cancel').click();
	await admin.begin('New token', {}, admin.row('acme/shop'));
	await admin.submit('Copy the token of acme/shop now');
	await admin.button('Close').click();
	const shop = (await cluster.json('access', 'list')).find((identity) => identity.name === 'acme/shop');
	assert.deepEqual([shop.allow, shop.tokens.length], [['read,write:invoices'], 2]);
	admin.assertNoErrors(/status of 412/);
});

test('the login works behind a proxy with a password, and reports a dropped cookie', async () => {
	for (const [dropCookies, expected] of [[false, 'No records'], [true, 'the login cookie was dropped']]) {
		const proxy = await startProxy(cluster.nodes[0].url, '/quire', { password: 'ops:secret', dropCookies });
		try {
			const tab = await Tab.open(browser, proxy.url, { httpCredentials: { username: 'ops', password: 'secret' } });
			await tab.go('/topics/acme%2Fdefault%2Finvoices');
			await logIn(tab, cluster.address);
			await tab.sees(expected);
			tab.assertNoErrors(/status of 401/);
			await tab.page.close();
		} finally {
			proxy.close();
		}
	}
});

test('a client is listed and disconnected', async () => {
	const follower = await startQuire(['consume', 'orders', '--follow'], /two apples/, { QUIRE_ADDR: cluster.address });
	try {
		await admin.go('/clients?topic=orders&protocol=native');
		await admin.sees('reads', admin.row('admin').first());
		const address = /127\.0\.0\.1:\d+/.exec(await admin.row('reads').first().textContent())[0];
		await admin.begin('Disconnect', {}, admin.row(address));
		await admin.submit('Closed the connection');
		await admin.seesNo(address);
	} finally {
		await follower.stop();
	}
	admin.assertNoErrors();
});

test("revoking a token ends its user's session", async () => {
	await admin.go('/access');
	await admin.begin('Revoke', { 'What to revoke': { option: { index: 1 } }, 'Type ann to confirm': 'ann' }, admin.row('ann'));
	await admin.submit('Revoked the token');
	await user.sees('Log in to Quire');
	await admin.begin('Revoke', { 'Type ann to confirm': 'ann' }, admin.row('ann'));
	await admin.submit('Deleted ann');
	await admin.row('ann').waitFor({ state: 'detached' });
	user.assertNoErrors(/status of 401/);
	admin.assertNoErrors();
});

test('quire console serves the page without a login form', async () => {
	const proxy = await startQuire(['console'], /(http:\/\/\S+)\/console\//, { QUIRE_ADDR: cluster.address });
	try {
		const tab = await Tab.open(browser, proxy.match[1]);
		await tab.go('/topics/orders');
		await tab.begin('Write record', { Value: 'through the proxy' });
		await tab.submit('Wrote a record');
		await tab.row('through the proxy').waitFor();
		assert.equal(await tab.button('Log out').count(), 0);
		tab.assertNoErrors();
	} finally {
		await proxy.stop();
	}
});

test('the overview reports a used-up quota to the administrator and to the tenant', async () => {
	await cluster.run('tenant', 'create', 'shop', 'storage=1KiB');
	await cluster.run('topic', 'create', 'shop/default/orders');
	await cluster.run('produce', 'shop/default/orders', '--value', randomBytes(2000).toString('hex'));
	const created = await cluster.run('access', 'create', 'shopkeeper', '--tenant', 'shop', '--allow', 'read:*');
	const tenant = await Tab.open(browser, cluster.nodes[1].url);
	await tenant.go('/');
	await logIn(tenant, created.match(/quire:\/\/\S+/)[0]);
	await admin.go('/');
	for (const tab of [admin, tenant]) await tab.page.locator('.notice.critical', { hasText: 'shop has used up its storage quota' }).waitFor();
	await tenant.page.close();
	await cluster.run('tenant', 'set', 'shop', 'storage=1MiB');
});

test('a dead node is removed', async () => {
	await admin.go('/nodes');
	await cluster.nodes[2].stop();
	await admin.begin('Remove', { 'Type n3 to confirm': 'n3' }, admin.row('n3'));
	await admin.sees('leaves the cluster for good');
	await admin.submit('Removed n3');
	await admin.row('n3').waitFor({ state: 'detached' });
	admin.assertNoErrors();
});

test('logging out ends the session', async () => {
	await admin.button('Log out').click();
	await admin.sees('Log in to Quire');
	await admin.page.reload();
	await admin.sees('Log in to Quire');
	admin.assertNoErrors(/status of 401/);
});
