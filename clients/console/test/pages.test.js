// Drives every page and action against a cluster without logins, through a proxy with a path prefix. The tests share
// the cluster and run in order; the last ones kill its nodes.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, eventually, parseLines } from '../support/cluster.js';
import { startProxy } from '../support/proxy.js';
import { argumentsOf } from '../support/shell.js';

const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';
const numbered = (n, prefix) => Array.from({ length: n }, (_, i) => ({ key: `k${i % 7}`, value: `${prefix}-${i}.` }));

let browser, cluster, proxy, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
	proxy = await startProxy(cluster.nodes[0].url, '/tools/quire');
	tab = await Tab.open(browser, proxy.url);
});

after(async () => {
	await browser?.close();
	proxy?.close();
	await cluster?.remove();
});

/** Defines a test that fails on any error in the browser, except for those that match `expected`. */
function scenario(name, run, expected) {
	test(name, async (t) => {
		try {
			await run(t);
			await tab.collectCommands();
		} finally {
			tab.assertNoErrors(expected); // an error in the page is the likely cause of a timeout
		}
	});
}

const claim = async (max, topic = 'jobs', wait = '20s') => parseLines(await cluster.send('POST', `topics/${topic}/queues/mail/claim?max=${max}&wait=${wait}&lease=10m`));
const queue = () => cluster.get('topics/jobs/queues/mail');

scenario('an empty cluster is healthy and explains its empty lists', async () => {
	await tab.go('/');
	await tab.sees('No problems');
	await tab.sees('3 nodes');
	for (const [page, text] of [['Topics', 'No topics yet'], ['Queues', 'No queues'], ['Groups', 'No groups']]) {
		await tab.link(page, tab.page.getByRole('navigation', { name: 'Main' })).click();
		await tab.sees(text);
	}
	await tab.go('/constructor/%zz');
	await tab.sees('No such page');
	await tab.go('/topics/missing');
	await tab.sees('There is no topic "missing"');
	await tab.link('Topics', tab.page.getByRole('main')).click();
	await tab.sees('No topics yet');
}, /status of 404/);

scenario('a topic is created and written to', async () => {
	await tab.go('/topics');
	await tab.begin('Create topic', { Name: 'orders', 'Keep records for': 'soon' });
	await tab.submit(/"soon"/);
	await tab.dialog.getByLabel('Keep records for').fill('7d');
	await tab.submit('Created orders');
	await tab.sees('No records');
	await tab.begin('Write record', { Key: 'ada', Value: '{"id":9007199254740993,"price":1.10}', Headers: 'kind=test' });
	await tab.submit('Wrote a record');
	await tab.row('ada').click();
	await tab.sees('"id": 9007199254740993,\n  "price": 1.10', tab.dialog);
	await tab.sees('kind: test', tab.dialog);
	await tab.collectCommands();
	await tab.page.reload(); // the record has a URL
	await tab.button('Hex').click();
	await tab.sees('7b 22 69 64', tab.dialog);
	await tab.page.keyboard.press('Escape');
	await tab.dialog.waitFor({ state: 'detached' });
	assert.equal((await cluster.get('topics/orders')).settings.retention_age, '7d');
}, /status of 400/);

scenario('markup, hidden characters and invalid UTF-8 stay text', async () => {
	await cluster.append('orders', [
		{ key: markup, value: markup, headers: { [markup]: markup } },
		{ key: 'invoice\u202efdp.exe', value: 'bell\x07\nnext' },
		{ key: { base64: '//4A' }, value: { base64: 'wyg8Yj4=' } },
	]);
	await tab.button('Refresh').click();
	await tab.sees('invoice\\u{202e}fdp.exe');
	await tab.sees('bell\\x07\\nnext');
	await tab.row('ff fe 00').click();
	await tab.sees('c3 28 3c 62 3e', tab.dialog);
	await tab.button('Close').click();
	await tab.row(markup).getByRole('link').click();
	await tab.sees(`${markup}: ${markup}`, tab.dialog);
	assert.equal(await tab.page.locator('main img, main script').count(), 0);
	assert.doesNotMatch(await tab.page.locator('body').textContent(), /\u202e/);
	await tab.button('Close').click();
});

scenario('records are paged, filtered and found by time', async () => {
	await cluster.append('orders', numbered(120, 'old'));
	await tab.button('Refresh').click();
	await tab.sees('old-119.');
	assert.match(await tab.page.getByRole('row').nth(1).textContent(), /old-119\./);
	await tab.link('Older').click();
	await tab.sees('old-69.');
	await tab.seesNo('old-70.');
	await tab.collectCommands();
	await tab.link('Newest').first().click();
	await tab.page.getByLabel('Key', { exact: true }).fill('k3');
	await tab.sees('old-3.');
	await tab.seesNo('old-119.');
	await tab.link('Clear filters').click();
	await tab.page.getByLabel('Header').fill('kind=test');
	await tab.page.keyboard.press('Enter');
	await tab.sees('9007199254740993');
	assert.equal(await tab.page.getByRole('row').count(), 2);
	await tab.collectCommands();
	await tab.link('Clear filters').click();
	await tab.page.getByLabel('Value contains').fill('OLD-');
	await tab.sees(/Searched 50 records .* 74 older records not searched yet/);
	await tab.link('Search further').click();
	await tab.sees('old-69.');
	await tab.collectCommands();
	await tab.page.getByLabel('Value contains').fill('old-119');
	await tab.sees(/Searched 124 records .* no older records/);
	await tab.row('old-119.').waitFor();
	await tab.go('/topics/orders/records?prefix=nothing&period=5m');
	await tab.sees('No matching records');
	await tab.sees('124 in this period');
	await tab.page.locator('.histogram a').first().click();
	assert.match(tab.page.url(), /before=\d{4}/);
});

scenario('the live tail counts the records that it skips, and pauses', async () => {
	await tab.go('/topics/orders/records');
	await tab.sees('old-119.');
	await tab.link('Live tail').click();
	await cluster.append('orders', numbered(1, 'live'));
	await tab.sees('live-0.');
	await tab.collectCommands();
	await tab.link('Pause').click();
	await tab.link('Live tail').waitFor();
	await cluster.append('orders', numbered(5000, 'burst'));
	await tab.seesNo('burst-');
	await tab.sees('live-0.');
	await tab.link('Live tail').click();
	await tab.sees('burst-4999.');
	await tab.sees('4,950 records skipped');
});

scenario('ranges are split, merged and selected', async () => {
	await tab.link('Ranges').click();
	const tiles = tab.page.getByRole('group', { name: 'History of the ranges' }).locator('a');
	await tab.begin('Split');
	await tab.submit('Split a range');
	await tiles.nth(2).waitFor();
	await cluster.append('orders', numbered(100, 'split'));
	await tab.begin('Merge');
	await tab.submit('Merged two ranges');
	await tiles.nth(3).waitFor();
	await tab.sees(/merged from \d+ and \d+/);
	await tiles.nth(1).focus();
	await tab.page.keyboard.press('Enter');
	await tab.sees('retired; its records can still be read');
	assert.equal(await tiles.and(tab.page.locator('.unrelated')).count(), 1, 'only the sibling is dimmed');
	await tiles.first().hover();
	await tab.sees(/Range \d+ · .* records\/s/);
	await tab.page.locator('stop.shade-8').first().waitFor({ state: 'attached' });
});

scenario('a group shows its lag, and is paused and reset', async () => {
	await cluster.send('PUT', 'topics/events');
	await cluster.append('events', numbered(30, 'event'));
	const next = (body) => cluster.send('POST', 'topics/events/groups/audit/next', { wait: '20s', max: 10, ...body });
	const { cursor } = parseLines(await next({ member: '<b>w1</b>', session: '5m' })).at(-1);
	await next({ done: cursor, max: 1 });
	await tab.go('/groups');
	await tab.row('audit').click();
	await tab.seesStat('Lag', '20');
	await tab.row('<b>w1</b>').waitFor();
	await tab.sees('20 records are ready to be read by 1 member.');
	await tab.begin('Pause');
	await tab.submit('Paused audit');
	await tab.sees(/paused/, tab.page.getByRole('region', { name: 'Why' }));
	await tab.begin('Resume');
	await tab.submit('Resumed audit');
	await tab.begin('Reset', { 'Move to': { option: 'start' } });
	await tab.sees('skips 0 records and delivers 10 records again');
	assert.equal((await cluster.get('topics/events/groups/audit')).lag_records, 20, 'a preview changes nothing');
	await tab.submit('Reset audit');
	await tab.seesStat('Lag', '30');
});

scenario('dead letters are grouped, redriven and discarded', async () => {
	await cluster.send('PUT', 'topics/jobs');
	await cluster.append('jobs', numbered(12, 'job'));
	for (const [n, reason] of [[4, `${markup}\u202e`], [3, 'timeout'], [3, '']]) {
		await cluster.send('POST', 'topics/jobs/queues/mail/settle', { reject: (await claim(n)).map((job) => job.receipt), reason });
	}
	await tab.go('/');
	await tab.page.locator('.notice', { hasText: 'has 10 dead letters' }).getByRole('link').click();
	await tab.sees('100% of attempts');
	const reasons = tab.page.getByRole('region', { name: 'By reason' });
	const reason = (text) => reasons.getByRole('row').filter({ hasText: text });
	await tab.begin('Redrive', {}, reason(`${markup}\\u{202e}`));
	await tab.submit('Redrove 4 dead letters');
	await tab.begin('Discard', {}, reason('no reason given'));
	await tab.sees('permanently deletes 3 dead letters');
	await tab.submit('Discarded 3 dead letters');
	await tab.row('job-4.').getByRole('link').click();
	await tab.begin('Redrive', {}, tab.dialog);
	await tab.submit('Redrove 1 dead letter');
	await tab.seesStat('Dead letters', '2');
	await tab.begin('Discard all');
	await tab.submit('Discarded 2 dead letters');
	await tab.sees('No dead letters');
	await tab.seesStat('Depth', '7');
});

scenario('a dialog stays open while its row moves', async () => {
	await cluster.send('PUT', 'topics/moving');
	await cluster.append('moving', numbered(12, 'job'));
	async function reject(n, reason) {
		await cluster.send('POST', 'topics/moving/queues/mail/settle', { reject: (await claim(n, 'moving')).map((job) => job.receipt), reason });
	}
	for (const [n, reason] of [[3, 'first'], [2, 'second'], [1, 'third']]) await reject(n, reason);
	await tab.go('/topics/moving/queues/mail');
	await tab.begin('Discard', {}, tab.page.getByRole('region', { name: 'By reason' }).getByRole('row').filter({ hasText: 'third' }));
	await reject(4, 'third');
	await tab.sees('Discard 5 dead letters');
	assert.equal(await tab.page.locator('dialog:modal').count(), 1);
	await tab.submit('Discarded 5 dead letters');
	await tab.go('/topics/jobs/queues/mail');
	await tab.sees('No dead letters');
	await cluster.send('DELETE', 'topics/moving?confirm=moving');
});

scenario('a queue shows leased and retrying jobs', async () => {
	const [first] = await claim(2);
	await cluster.send('POST', 'topics/jobs/queues/mail/settle', { nack: [first.receipt], delay: '10m' });
	await tab.link('Retrying').click();
	await tab.row('job-10.').getByRole('link').click();
	await tab.collectCommands();
	await tab.link('Show in jobs').click();
	await tab.sees('job-10.', tab.page.getByRole('dialog', { name: 'Record', exact: true }));
	await tab.go('/topics/jobs/queues/mail?tab=leased');
	await tab.sees('job-11.');
	await tab.link('Workers').click();
	await tab.sees('Last claim');
});

const inAWeek = () => new Date(Date.now() + 7 * 86_400_000).toISOString();
const jobState = (id) => cluster.get(`topics/tasks/queues/mail/jobs/${id}`);

async function enqueue(record) {
	const response = await cluster.send('POST', 'topics/tasks/records?ids=true', `${JSON.stringify(record)}\n`, { 'Content-Type': 'application/x-ndjson' });
	return JSON.parse(response).ids[0];
}

scenario('a queue counts its jobs by what they wait for, and shows its limits', async () => {
	await cluster.run('topic', 'create', 'tasks');
	await claim(1, 'tasks', '0s');
	await cluster.run('queue', 'set', 'tasks', 'mail', 'order=key');
	await cluster.append('tasks', [...'aaaaabc'].map((key) => ({ key, value: 'task' })));
	const [first] = await claim(1, 'tasks');
	await cluster.send('POST', 'topics/tasks/queues/mail/settle', { nack: [first.receipt], delay: '1h' });
	await cluster.append('tasks', [1, 2, 3].map(() => ({ value: 'next week', not_before: inAWeek() })));
	await tab.go('/topics/tasks/queues/mail?tab=settings');
	for (const [label, n] of Object.entries({ Ready: 2, Delayed: 3, Retrying: 1, Blocked: 4 })) await tab.seesStat(label, String(n));
	await tab.seesStat('Limits', 'none');
	for (const [name, value] of [['max-rate', '100/s'], ['max-concurrency', '8']]) {
		await tab.begin('Change', { [name]: value }, tab.row(name));
		await tab.submit(`Changed ${name}`);
	}
	await tab.seesStat('Limits', '100/s');
	await tab.seesStat('Limits', '8 at once');
	await tab.go('/queues');
	await eventually('the counts in the list', async () => (await tab.row('tasks').getByRole('cell').allInnerTexts()).slice(3, 8).join() === '2,3,1,4,10');
	await cluster.run('queue', 'purge', 'tasks', 'mail');
});

scenario('a job is found by its ID, run now and canceled', async () => {
	const id = await enqueue({ value: markup, not_before: inAWeek() });
	await tab.go('/topics/tasks/queues/mail?tab=job');
	const field = tab.page.getByRole('searchbox', { name: 'Record ID' });
	await field.fill(markup);
	await field.press('Enter');
	await tab.page.getByRole('region', { name: 'Job' }).getByRole('alert').first().waitFor();
	assert.equal(await tab.page.locator('main img, main script').count(), 0);
	await field.fill(` ${id} `);
	await field.press('Enter');
	await tab.sees('It is not due yet');
	await tab.begin('Run now');
	await tab.submit('It waits for a worker');
	const [job] = parseLines(await cluster.send('POST', `topics/tasks/queues/mail/claim?wait=20s&lease=10m&consumer=${encodeURIComponent('<b>w</b>')}`));
	assert.equal(job.id, id);
	await tab.sees('<b>w</b>');
	await tab.begin('Cancel job');
	await tab.submit('It was canceled');
	assert.equal((await jobState(id)).canceled, true);
	assert.equal(await tab.button('Cancel job').count(), 0);
}, /status of 400/);

scenario('a job is controlled from its record and from the list of delayed jobs', async () => {
	const [early, late] = [await enqueue({ value: 'early', not_before: inAWeek() }), await enqueue({ value: 'late', not_before: inAWeek() })];
	await claim(1, 'tasks', '1s');
	await tab.go('/topics/tasks/queues/mail?tab=delayed');
	await tab.row('late').getByRole('link').click();
	await tab.begin('Cancel job', {}, tab.dialog);
	await tab.submit('It was canceled');
	assert.deepEqual([(await jobState(early)).state, (await jobState(late)).state], ['delayed', 'done']);
	await tab.go(`/topics/tasks/records?id=${early}`);
	await tab.sees('It is not due yet', tab.dialog);
	await tab.begin('Run now', {}, tab.dialog);
	await tab.submit('It waits for a worker');
	const [{ receipt }] = await claim(1, 'tasks');
	await cluster.send('POST', 'topics/tasks/queues/mail/settle', { reject: [receipt], reason: markup });
	await tab.sees(markup, tab.dialog);
	assert.equal(await tab.dialog.locator('img, script').count(), 0);
	await tab.go('/topics');
	await cluster.run('topic', 'delete', 'tasks');
});

scenario('keys are edited with a version check', async () => {
	await cluster.send('PUT', 'topics/sessions', { type: 'cache' });
	await cluster.send('PUT', 'topics/sessions/keys?key64=/wA=', Buffer.of(0xff, 1));
	await tab.go('/topics/sessions');
	await tab.begin('Add key', { Key: '..', Value: 'first', 'Time to live': '1h' });
	await tab.submit('Saved the key');
	await tab.row('first').getByRole('link').click();
	await tab.begin('Edit', { Value: 'mine' });
	await cluster.send('PUT', 'topics/sessions/keys?key=..&keep-ttl', 'theirs');
	await tab.submit('The key has changed since you opened this dialog');
	assert.equal(await cluster.send('GET', 'topics/sessions/keys?key=..'), 'theirs');
	await tab.button('Cancel').click();
	await tab.sees('theirs', tab.dialog);
	await tab.begin('Edit', { Value: 'mine' });
	await tab.submit('Saved the key');
	await tab.sees('mine', tab.page.getByRole('region', { name: 'Value' }));
	assert.ok((await cluster.get('topics/sessions/keys?key=..&json')).expires, 'the expiry time is kept');
	await tab.begin('Delete');
	await tab.submit('Deleted the key');
	await tab.seesNo('mine');
	await tab.row('ff 00').getByRole('link').click();
	await tab.begin('Edit', { 'Value in hexadecimal': 'fe 02' });
	await tab.submit('fe 02');
	await eventually('the binary value', async () => (await cluster.get('topics/sessions/keys?key64=/wA=&json')).value.base64 === '/gI=');
}, /status of (412|404)/);

scenario('counters are exact in 64 bits', async () => {
	await cluster.send('PUT', 'topics/visits', { type: 'counter' });
	await tab.go('/topics/visits');
	await tab.begin('Add to a key', { Key: 'home', Amount: '9223372036854775807' });
	await tab.submit('The sum is 9,223,372,036,854,775,807');
	await tab.row('9,223,372,036,854,775,807').getByRole('link').click();
	await tab.begin('Add to the sum', { Amount: '-2' });
	await tab.submit('The sum is 9,223,372,036,854,775,805');
	await tab.link('History').click();
	await tab.sees('+9,223,372,036,854,775,807');
});

scenario('viewing changes nothing, in a narrow dark window too', async () => {
	const [earlier, writes] = [await queue(), tab.writes.length];
	await tab.page.setViewportSize({ width: 380, height: 700 });
	await tab.button('Switch between light and dark').click();
	const topic = ['records', 'ranges', 'readers', 'settings'].map((name) => `/topics/jobs/${name}`);
	const jobs = ['dead', 'ready', 'leased', 'delayed', 'retrying', 'blocked', 'workers', 'settings'].map((name) => `/topics/jobs/queues/mail?tab=${name}`);
	const access = ['identities', 'roles', 'tenants', 'shares'].map((name) => `/access?tab=${name}`);
	const others = ['/topics/events/groups/audit', '/topics/sessions', '/topics?prefix=j', '/queues?topic=jobs', '/groups', '/nodes', '/clients?protocol=http', '/'];
	for (const route of [...topic, ...jobs, ...access, ...others]) {
		await tab.go(route);
		await tab.page.getByRole('group', { name: 'Equivalent command' }).last().waitFor();
		await tab.page.locator('.loading').first().waitFor({ state: 'detached' });
		await tab.collectCommands();
		assert.ok(await tab.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${route} fits the window`);
		assert.equal(await tab.page.locator('[style]').count(), 0, `${route} has no inline style`);
	}
	assert.equal(await tab.page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), 'dark');
	await tab.page.setViewportSize({ width: 1280, height: 800 });
	assert.deepEqual(tab.writes.slice(writes), []);
	assert.deepEqual({ ...(await queue()), oldest_seconds: 0, consumers: [], rates: null }, { ...earlier, oldest_seconds: 0, consumers: [], rates: null });
});

scenario('a queue is configured, paused, purged, reset and deleted', async () => {
	await tab.go('/topics/jobs/queues/mail?tab=settings');
	await tab.begin('Change', { 'max-attempts': '9' }, tab.row('max-attempts'));
	await tab.submit('Changed max-attempts');
	await tab.begin('Pause');
	await tab.submit('Paused mail');
	assert.deepEqual(await queue().then((q) => [q.paused, q.settings.max_attempts]), [true, '9']);
	await tab.begin('Resume');
	await tab.submit('Resumed mail');
	await tab.begin('Purge');
	await tab.sees('drops 7 records without processing them, and ends 1 lease');
	await tab.submit('Purged 7 records');
	await tab.seesStat('Depth', '0');
	await tab.begin('Reset', { 'Time or cursor': '2h' });
	await tab.sees('delivers 12 records again');
	await tab.submit('Reset mail');
	await tab.seesStat('Depth', '12');
	await tab.begin('Delete', { 'Type mail to confirm': 'mail' });
	await tab.submit('No queues');
	await tab.go('/topics/events/groups/audit');
	await tab.begin('Delete', { 'Type audit to confirm': 'audit' });
	await tab.submit('No groups');
}, /status of 404/);

scenario('a topic is configured, trimmed and deleted', async () => {
	await tab.go('/topics/events/settings');
	await tab.sees('32 MiB/s', tab.row('The write rate per second at which'));
	await tab.begin('Change', { 'retention-age': '3d' }, tab.row('retention-age'));
	await tab.submit('Changed retention-age');
	await tab.sees('3d', tab.row('retention-age'));
	await tab.begin('Trim', { 'Remove records before': { option: 'end' }, 'Type events to confirm': 'events' });
	await tab.sees('permanently removes 30 records');
	await cluster.append('events', [{ value: 'written after the preview' }]);
	await tab.submit('Trimmed 30 records');
	await tab.link('Records').click();
	await tab.sees('written after the preview');
	await tab.seesNo('event-');
	await cluster.append('events', numbered(3, 'unseen'));
	await cluster.run('topic', 'trim', 'events', '--before', 'end');
	await tab.link('Live tail').click();
	await tab.sees(/^Gap: .* trimmed/);
	await tab.link('Settings').click();
	await tab.begin('Delete topic', { 'Type events to confirm': 'event' });
	assert.ok(await tab.dialog.locator('[type=submit]').isDisabled());
	await tab.dialog.getByLabel('Type events to confirm').fill('events');
	await tab.submit('Deleted events');
	await assert.rejects(cluster.get('topics/events'), /topic_not_found/);
}, /status of 404/);

scenario('topics are paged, and found with the keyboard', async () => {
	await Promise.all(Array.from({ length: 52 }, (_, i) => cluster.send('PUT', `topics/many-${100 + i}`)));
	await tab.go('/topics');
	await tab.sees('many-100');
	await tab.page.keyboard.press('/');
	await tab.page.keyboard.type('ANY-');
	await tab.sees('many-149');
	await tab.link('Next page').click();
	await tab.sees('many-151');
	assert.equal(await tab.page.getByRole('row').count(), 3);
	await tab.page.keyboard.press('Control+k');
	await tab.page.keyboard.type('isit');
	await tab.page.getByRole('option', { name: 'visits' }).waitFor();
	await tab.page.keyboard.press('Enter');
	await tab.page.getByRole('heading', { name: 'visits' }).waitFor();
	await cluster.send('POST', 'topics/many-151/queues/send-invoices/claim');
	await tab.page.keyboard.press('Control+k');
	await tab.page.keyboard.type('voice');
	await tab.page.getByRole('option', { name: 'send-invoices' }).click();
	await tab.page.getByRole('heading', { name: 'send-invoices' }).waitFor();
});

scenario('nodes are drained and rebalanced', async () => {
	await tab.go('/nodes');
	await tab.begin('Drain', {}, tab.row('n3'));
	await tab.submit('Draining n3');
	await tab.begin('Undrain', {}, tab.row('n3'));
	await tab.submit('n3 is back in service');
	await tab.seesNo('draining', tab.row('n3'));
	await tab.seesNo('drained', tab.row('n3'));
	await tab.begin('Rebalance');
	await tab.submit('Started rebalancing');
});

test('the command line accepts every command that was shown', async () => {
	assert.ok(tab.commands.size > 40, `only ${tab.commands.size} commands were shown`);
	for (const line of tab.commands) {
		const args = argumentsOf(line).map(String);
		const end = args.includes('--') ? args.indexOf('--') : args.length;
		// With --help, quire parses the flags and prints the usage of the subcommand that it found.
		const help = await cluster.run(...args.toSpliced(end, 0, '--help'));
		assert.doesNotMatch(help, /\[command\]/, line);
	}
});

/** Runs `cause`, waits for a problem's title, and reports how long that took. */
async function reports(t, text, cause) {
	const began = Date.now();
	await cause();
	await tab.sees(text, tab.page.locator('.notice strong'));
	t.diagnostic(`${text} after ${Date.now() - began} ms`);
}

const failedRequest = /Failed to load resource/;

scenario('the overview reports that its node hangs, and recovers', async (t) => {
	await tab.go('/');
	await tab.row('n3').waitFor();
	await reports(t, 'Node n1, which serves this console, does not respond', () => cluster.nodes[0].signal('SIGSTOP'));
	await tab.sees(/^Stale: as of/);
	await tab.seesNo('No problems');
	cluster.nodes[0].signal('SIGCONT');
	await tab.seesNo('which serves this console');
	await tab.seesNo(/^Stale: as of/);
}, failedRequest);

scenario('the overview reports a dead node, a lost quorum and the death of its own node', async (t) => {
	await reports(t, /n3/, () => cluster.nodes[2].stop());
	await tab.sees(/down|not responding/, tab.row('n3'));
	await eventually('the cause to be first, and the badge to count the list', () => tab.page.evaluate(() => {
		const listed = document.querySelectorAll('.problems .notice');
		return listed.length > 1 && /Node n3/.test(listed[0].textContent) && document.querySelector('.sidebar .badge').textContent === String(listed.length);
	}));
	await reports(t, /quorum|majority/i, () => cluster.nodes[1].stop());
	await tab.sees(/^Stale: as of/, tab.page.getByRole('region', { name: 'Busiest topics' }));
	await reports(t, 'Node n1, which serves this console, does not respond', () => cluster.nodes[0].stop());
	await tab.sees(/^Stale: as of/, tab.page.getByRole('region', { name: 'Nodes' }));
	await tab.link(new URL(cluster.nodes[1].url).host).waitFor();
}, failedRequest);
