// Measures the console's targets against three nodes on this machine, and exits with status 1 if one is missed. Run it
// on a quiet machine:
//
//	QUIRE=/path/to/quire npm run measure -- [--topics 100000] [--rate 100000] [--seconds 20]
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';

import { launchBrowser, Tab } from './support/browser.js';
import { Cluster, environment, quirePath } from './support/cluster.js';

const option = (value) => ({ type: 'string', default: value });
const { values } = parseArgs({ options: { topics: option('100000'), rate: option('100000'), seconds: option('20') } });
const [topics, rate, seconds] = [values.topics, values.rate, values.seconds].map(Number);

const [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
try {
	await measureTail();
	await measureFirstView();
	await measureFailures();
} finally {
	await browser.close();
	await cluster.remove();
}

function report(what, milliseconds, target) {
	console.log(`${what}: ${Math.round(milliseconds)} ms (target ${target} ms)${milliseconds > target ? ' MISSED' : ''}`);
	if (milliseconds > target) process.exitCode = 1;
}

/** Writes records at the requested rate, and returns their number and the rate that was reached. */
async function produce(topic) {
	const env = { ...environment, QUIRE_ADDR: cluster.address };
	const producer = spawn(quirePath(), ['produce', topic], { env, stdio: ['pipe', 'ignore', 'inherit'] });
	const lines = Math.ceil(rate / 20);
	const chunk = `{"sensor":"north-17","value":20.5,"padding":"${'x'.repeat(50)}"}\n`.repeat(lines);
	const began = Date.now();
	let written = 0;
	for (; written < rate * seconds; written += lines) {
		await delay(Math.max(began + (1000 * written) / rate - Date.now(), 0));
		if (!producer.stdin.write(chunk)) await once(producer.stdin, 'drain');
	}
	producer.stdin.end();
	await once(producer, 'exit');
	return { written, reached: Math.round((1000 * written) / (Date.now() - began)) };
}

async function measureTail() {
	await cluster.send('PUT', 'topics/firehose');
	const tab = await Tab.open(browser, cluster.nodes[0].url);
	await tab.go('/topics/firehose/records?live=1');
	await tab.sees('No records');
	await tab.page.evaluate(() => {
		let previous = performance.now();
		globalThis.longestFrame = 0;
		requestAnimationFrame(function onFrame(now) {
			[globalThis.longestFrame, previous] = [Math.max(globalThis.longestFrame, now - previous), now];
			requestAnimationFrame(onFrame);
		});
	});
	const { written, reached } = await produce('firehose');
	const longestFrame = await tab.page.evaluate(() => globalThis.longestFrame);
	const status = await tab.page.getByRole('region', { name: 'Records' }).locator('header .muted').textContent();
	console.log(`wrote ${written} records at ${reached} a second; the page says "${status}"`);
	report('longest frame of the live tail', longestFrame, 200);
	tab.assertNoErrors();
	await tab.page.close();
}

async function measureFirstView() {
	let next = 0;
	const create = async () => {
		while (next < topics) await cluster.send('PUT', `topics/topic-${next++}`);
	};
	await Promise.all(Array.from({ length: 64 }, create));
	for (const route of ['/', '/topics']) {
		const times = [];
		for (let i = 0; i < 5; i++) {
			const tab = await Tab.open(browser, cluster.nodes[0].url); // with an empty cache
			await tab.go(route);
			const loaded = () => document.querySelector('.row-link') && !document.querySelector('.loading') && performance.now();
			times.push(await (await tab.page.waitForFunction(loaded)).jsonValue());
			tab.assertNoErrors();
			await tab.page.close();
		}
		report(`first view of #${route} with ${topics} topics, median of 5`, times.sort((a, b) => a - b)[2], 500);
	}
}

async function measureFailures() {
	const tab = await Tab.open(browser, cluster.nodes[0].url);
	await tab.go('/');
	await tab.row('n3').waitFor();
	for (const [node, what, text] of [[2, 'a dead node', /n3 .*(down|dead|respond)/], [1, 'a lost quorum', /quorum/i], [0, 'the death of its own node', /serves this console/]]) {
		const began = Date.now();
		await cluster.nodes[node].stop();
		await tab.sees(text, tab.page.locator('.notice strong'));
		report(`the overview reports ${what}`, Date.now() - began, 5000);
	}
}
