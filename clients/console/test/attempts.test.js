// The console answers why a job is not done.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster, eventually, parseLines } from '../support/cluster.js';
import { argumentsOf } from '../support/shell.js';

const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';
const hostile = `${markup} \u001b[31mred\u001b[0m \u202eevil \`rm -rf\` &reason=x#y`;
const queue = 'topics/mails/queues/q';

let browser, cluster, tab;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
	await cluster.run('topic', 'create', 'mails');
	await cluster.run('queue', 'set', 'mails', 'q', 'max-attempts=20');
	tab = await Tab.open(browser, cluster.nodes[1].url);
});

after(async () => {
	await browser?.close();
	await cluster?.remove();
});

const claim = (consumer) => eventually('a job', async () => parseLines(await cluster.send('POST', `${queue}/claim?wait=20s&lease=10m&consumer=${consumer}`))[0]);

/** Appends a job that fails once for each reason. After the last failure it is settled with `last`. Returns its ID. */
async function failing(value, reasons, last = (receipt) => ({ nack: [receipt], delay: '1h' })) {
	await cluster.append('mails', [{ value }]);
	let job;
	for (const [i, reason] of reasons.entries()) {
		job = await claim(`worker-${i + 1}`);
		await cluster.send('POST', `${queue}/settle`, { ...(i === reasons.length - 1 ? last(job.receipt) : { nack: [job.receipt] }), reason });
	}
	return job.id;
}

const attempts = (within = tab.page) => within.getByRole('region', { name: 'Failed attempts' }).getByRole('listitem');
const listed = (...values) => eventually(`the values ${values}`, async () => (await tab.page.locator('td.fill').allInnerTexts()).sort().join() === values.join());

/** Fails if a worker's text has become markup, or has kept its control characters. */
async function assertInert() {
	assert.equal(await tab.page.locator('main img, main script, dialog img, dialog script').count(), 0);
	const text = await tab.page.locator('body').innerText();
	assert.ok(!text.includes('\u001b') && !text.includes('\u202e'));
	assert.ok(!(await tab.page.locator('code').allInnerTexts()).includes('rm -rf'));
	tab.assertNoErrors();
}

test("a job's page shows its last attempts with their errors, newest first", async () => {
	const id = await failing('first.', ['one', 'two', 'three', '', 'line 1\nline 2', hostile]);
	await tab.go(`/${queue}?tab=job&job=${id}`);
	await tab.sees('It waits for a retry');
	const shown = await attempts().allInnerTexts();
	assert.deepEqual(shown.map((text) => /^Attempt (\d)\s+failed .* on worker-\1/.exec(text)?.[1]), ['6', '5', '4', '3', '2']);
	assert.ok(shown[0].includes(markup) && shown[1].includes('line 1\nline 2') && shown[2].includes('no reason given'));
	await tab.sees('The queue has no errors from before attempt 2');
	await assertInert();
});

test('retrying jobs are grouped by their last error, and listed with it', async () => {
	await failing('second.', ['status 500']);
	await failing('third.', ['timeout', 'status 500']);
	await tab.go(`/${queue}?tab=retrying`);
	await listed('first.', 'second.', 'third.');
	await tab.sees('status 500', tab.row('third.'));
	const reasons = tab.page.getByRole('region', { name: 'By reason' });
	await eventually('two jobs with one reason', async () => /^status 500\s.*\s2\s*$/s.test(await reasons.getByRole('row').nth(1).innerText()));
	await assertInert();

	await reasons.getByRole('link', { name: 'status 500' }).click();
	await listed('second.', 'third.');
	await reasons.getByRole('link', { name: markup }).click();
	await listed('first.');
	await assertInert();
	await tab.collectCommands();
	const outputs = await Promise.all([...tab.commands].filter((line) => / job (list|reasons) /.test(line)).map((line) => cluster.run(...argumentsOf(line).map(String))));
	assert.deepEqual(outputs.map((text) => [markup, 'status 500', 'first.', 'second.'].filter((part) => text.includes(part))), [[markup, 'status 500'], ['first.']]);

	await tab.link('Show all').click();
	await tab.row('third.').getByRole('link').click();
	await attempts(tab.dialog).filter({ hasText: 'timeout' }).waitFor();
	await tab.page.keyboard.press('Escape');
});

test('a dead letter shows its errors, and keeps them after a redrive', async () => {
	const id = await failing('fourth.', ['timeout', hostile], (receipt) => ({ reject: [receipt] }));
	await tab.go(`/${queue}?tab=dead`);
	await tab.row('fourth.').getByRole('link').click();
	await attempts(tab.dialog).filter({ hasText: 'timeout' }).waitFor();
	await attempts(tab.dialog).filter({ hasText: markup }).waitFor();
	await assertInert();
	await tab.begin('Redrive', {}, tab.dialog);
	await assertInert();
	await tab.submit('Redrove 1 dead letter');

	await cluster.send('POST', `${queue}/settle`, { nack: [(await claim('later')).receipt], delay: '1h', reason: 'again' });
	await tab.go(`/${queue}?tab=job&job=${id}`);
	await attempts().filter({ hasText: 'again' }).waitFor();
	assert.deepEqual((await attempts().allInnerTexts()).map((text) => text.includes('before a redrive')), [false, true, true]);
});

test("a ready job's page says what keeps workers from it", async () => {
	await cluster.run('topic', 'create', 'limited');
	await cluster.run('queue', 'set', 'limited', 'q', 'max-concurrency=1');
	await cluster.append('limited', [{ value: 'a' }, { value: 'b' }]);
	const [, { record_id: id }] = await cluster.json('consume', 'limited', '--ids');
	await tab.go(`/topics/limited/queues/q?tab=job&job=${id}`);
	await tab.sees('None has claimed jobs in the last 30 seconds');
	await eventually('a claim', async () => parseLines(await cluster.send('POST', 'topics/limited/queues/q/claim?wait=20s&lease=10m')).length);
	await tab.sees('The queue has reached its max-concurrency of 1');
	tab.assertNoErrors();
});
