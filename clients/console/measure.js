// Measures the console's targets against three nodes on this machine, and exits with status 1 if one is missed. Run it
// on a quiet machine:
//
//	QUIRE=/path/to/quire npm run measure -- [--topics 100000] [--rate 100000] [--seconds 20]
//
// --only tail, view or failures takes one measurement. Creating the topics takes minutes: --data DIR keeps them for the next
// run, and uses nine ports from --port.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';

import { launchBrowser, Tab } from './support/browser.js';
import { Cluster, environment, eventually, parseLines, quirePath } from './support/cluster.js';

const option = (value) => ({ type: 'string', default: value });
const { values } = parseArgs({
	options: { topics: option('100000'), rate: option('100000'), seconds: option('20'), only: option(''), data: option(''), port: option('24000') },
});
const [topics, rate, seconds, port] = [values.topics, values.rate, values.seconds, values.port].map(Number);
const measurements = { tail: measureTail, view: measureFirstView, failures: measureFailures };
if (values.only && !Object.hasOwn(measurements, values.only)) throw new Error(`--only must be tail, view or failures, got ${values.only}`);

const [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start({ kept: values.data ? { dir: values.data, port } : undefined })]);
try {
	for (const name of values.only ? [values.only] : Object.keys(measurements)) await measurements[name]();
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

/** Creates the topics that a kept directory does not have yet. */
async function createTopics() {
	if ((await cluster.get('cluster')).topics >= topics) return;
	const existing = new Set(parseLines(await cluster.send('GET', 'topics')).map((topic) => topic.name));
	const missing = Array.from({ length: topics }, (_, i) => `topic-${i}`).filter((name) => !existing.has(name));
	const create = async () => {
		for (let name; (name = missing.pop()); ) await eventually(name, () => cluster.send('PUT', `topics/${name}`));
	};
	await Promise.all(Array.from({ length: 128 }, create));
}

async function measureFirstView() {
	await createTopics();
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
