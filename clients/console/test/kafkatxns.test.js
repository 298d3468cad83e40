// The console shows and aborts the open transactions of Kafka producers. With SCREENSHOTS=DIR, it saves pictures of them.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';

import axe from 'axe-core';
import kafkajs from 'kafkajs';

import { launchBrowser, Tab } from '../support/browser.js';
import { Cluster } from '../support/cluster.js';

const transactionalId = 'billing <img src=x> `ls` \u202e7';
let browser, cluster, tab, producer, transaction;

before(async () => {
	[browser, cluster] = await Promise.all([launchBrowser(), Cluster.start({ flags: ['--kafka', '127.0.0.1:0'] })]);
	await cluster.run('topic', 'create', 'orders', '--partitions', '2');
	await cluster.run('queue', 'reset', 'orders', 'mailer', '--to', 'start');
	const brokers = (await cluster.json('cluster', 'nodes')).map((node) => node.kafka);
	producer = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING }).producer({ transactionalId, transactionTimeout: 900_000 });
	await producer.connect();
	transaction = await producer.transaction();
	await transaction.send({ topic: 'orders', messages: [0, 1].map((partition) => ({ partition, value: 'undecided' })) });
	await cluster.append('orders', [{ value: 'native' }]);
	tab = await Tab.open(browser, cluster.nodes[0].url, { viewport: { width: 1280, height: 1000 } });
});

after(async () => {
	await producer?.disconnect();
	await browser?.close();
	await cluster?.remove();
});

/** Checks that the page is accessible, and that the transactional ID has stayed text. */
async function inspect(name) {
	if (process.env.SCREENSHOTS) await tab.page.screenshot({ path: join(process.env.SCREENSHOTS, `txn-${name}.png`) });
	await tab.page.evaluate(axe.source);
	const { violations } = await tab.page.evaluate(() => window.axe.run({ resultTypes: ['violations'], preload: false }));
	assert.deepEqual(violations.filter((v) => ['serious', 'critical'].includes(v.impact)).map((v) => v.id), []);
	assert.equal(await tab.page.locator('main img, code:text-is("ls")').count(), 0);
	assert.doesNotMatch(await tab.page.getByRole('main').innerText(), /\u202e/);
}

test('a topic shows the transaction that holds back its records', async () => {
	await tab.go('/topics/orders');
	assert.match(await tab.row('billing <img src=x>').innerText(), /in 1\d.*\s0, 1\s+3\s+Abort/s);
	await inspect('topic');
});

test('the diagnosis of a queue names the transaction, whose abort releases the other records', async () => {
	await tab.go('/topics/orders/queues/mailer');
	await tab.sees('holds back 3 records');
	await tab.sees('Open Kafka transactions');
	await inspect('queue');
	await tab.begin('Abort');
	await tab.sees(/fences its producer.*Flink/, tab.dialog);
	await inspect('abort');
	const [{ reference }] = await cluster.json('kafka-txn', 'list');
	await tab.submit('Aborted the transaction');
	assert.ok(tab.commands.has(`quire kafka-txn abort ${reference}`));
	await tab.seesNo('Open Kafka transactions');
	await tab.sees('1 record is waiting');
	await assert.rejects(transaction.commit());
	tab.assertNoErrors();
});
