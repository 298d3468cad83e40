// Produces problems that the overview must find and explain. The tests share a cluster whose bucket is unreachable.
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, eventually, parseLines } from '../support/cluster.js';
import { closedPort } from '../support/proxy.js';

let browser, cluster, dir, tab;
/** Matches the errors that the browser may report from now on. */
let expected;

before(async () => {
	dir = await mkdtemp(join(tmpdir(), 'quire-console-'));
	const keys = join(dir, 'keys');
	await writeFile(keys, '[default]\naws_access_key_id = test-id\naws_secret_access_key = test-secret\n', { mode: 0o600 });
	const flags = ['--bucket', 's3://logs/quire', '--bucket-endpoint', `http://127.0.0.1:${await closedPort()}`, '--bucket-credentials-file', keys];
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start({ flags })]);
	tab = await Tab.open(browser, cluster.nodes[0].url);
});

afterEach(() => tab.assertNoErrors(expected));

after(async () => {
	await browser?.close();
	await cluster?.remove();
	await rm(dir, { recursive: true, force: true });
});

const notice = (text, tone = '') => tab.page.locator(`.notice${tone}`, { hasText: text });
const card = (name) => tab.page.getByRole('region', { name, exact: true });
const times = (n, f) => Promise.all(Array.from({ length: n }, (_, i) => f(i)));

test('the overview reports a failing bucket', async () => {
	await cluster.send('PUT', 'topics/archive', { settings: { local_age: '1h' } });
	await cluster.append('archive', [{ value: 'kept' }]);
	await tab.go('/');
	await notice('Requests to the bucket fail').waitFor();
	await tab.sees('Needs attention', card('Bucket'));
});

test('the overview finds the busiest topic beyond the first hundred', async () => {
	await times(100, (i) => cluster.send('PUT', `topics/idle-${i}`));
	await cluster.send('PUT', 'topics/zebra');
	await eventually('zebra to be the busiest topic', async () => {
		await cluster.append('zebra', [{ value: 'x'.repeat(10_000) }]);
		return (await card('Busiest topics').getByRole('row').nth(1).textContent()).includes('zebra');
	});
});

test('a group that is behind is not shown as healthy', async () => {
	await cluster.send('POST', 'topics/archive/groups/slow/next', { wait: '20s', member: 'm', session: '5m' });
	await tab.go('/topics/archive/groups/slow');
	await notice(/Nothing blocks the group, but it is \d+ \w+ behind/, '.warning').waitFor();
	await tab.sees('1 record is ready to be read by 1 member.');
});

test('missed jobs are a critical problem until they are cleared', async () => {
	await cluster.send('PUT', 'topics/mail');
	await cluster.send('POST', 'topics/mail/queues/sender/claim');
	await cluster.append('mail', [{ value: 'a' }, { value: 'b' }]);
	await cluster.run('topic', 'trim', 'mail', '--before', 'end');
	await tab.go('/');
	const missed = notice('has missed 2 records', '.critical');
	await tab.sees('retention-hold-bytes', missed);
	await missed.getByRole('link').click();
	await notice('has deleted 2 records', '.critical').waitFor();
	await tab.begin('Clear missed');
	await tab.submit('Cleared the count');
	await tab.seesNo('has deleted 2 records');
	await cluster.send('DELETE', 'topics/mail/queues/sender');
	expected = /status of 404/;
});

test('the overview says which readers and problems it leaves out', async () => {
	await times(101, (i) => cluster.send('POST', `topics/archive/queues/q${i}/claim?lease=10m`));
	await tab.go('/');
	await tab.sees('Not all groups and queues were checked');
	await tab.sees('97 more readers are behind or paused');
	await tab.link('Check the next 100').click();
	await tab.link('Check the first 100').waitFor();
	await eventually('the last two readers', async () => (await card('Furthest behind').locator('.row-link').count()) === 2);
	expected = /status of 404/;
	await cluster.send('DELETE', 'topics/archive?confirm=archive');
});

test('a stuck transaction is explained on the overview and on its queue', async () => {
	await cluster.send('PUT', 'topics/orders');
	await cluster.append('orders', [{ value: 'order 17' }]);
	const [{ receipt }] = parseLines(await cluster.send('POST', 'topics/orders/queues/billing/claim?wait=20s&lease=10m'));
	// The target's only replica is on the node that creates it.
	const [target, node] = ['invoices', cluster.nodes[2]];
	await fetch(`${node.url}/v1/topics/${target}`, { method: 'PUT', body: JSON.stringify({ settings: { replicas: 1 } }) });
	await fetch(`${node.url}/v1/topics/${target}/records`, { method: 'POST', body: 'first' });
	assert.equal((await cluster.get(`topics/${target}`)).ranges[0].leader, node.name);
	expected = /status of (404|503|504)/;
	await node.stop();
	await eventually('the queue to be available', () => cluster.get('topics/orders/queues/billing'));
	const commit = { ack: [receipt], effects: [{ append: target, value: 'invoice 17' }] };
	cluster.send('POST', 'topics/orders/queues/billing/commit', commit).catch(() => {}); // it cannot finish
	await tab.go('/');
	await notice(`1 transaction is waiting for topic ${target}`, '.critical').waitFor();
	await tab.go('/topics/orders/queues/billing');
	await notice(`for topic "${target}"`, '.critical').waitFor();
});
