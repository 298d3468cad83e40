// Takes screenshots of every page in light, dark and narrow, with the data of `quire demo --console`, and writes them
// to screenshots/. With the URL of a running demo as its argument, it uses that demo.
import { setTimeout as delay } from 'node:timers/promises';

import { launchBrowser, Tab } from './support/browser.js';
import { startQuire } from './support/cluster.js';

const views = {
	overview: '/',
	topics: '/topics',
	records: '/topics/earthquakes/records?live=1',
	ranges: '/topics/earthquakes/ranges',
	settings: '/topics/earthquakes/settings',
	cache: '/topics/latest',
	key: '/topics/latest?key=us',
	counters: '/topics/magnitudes',
	queues: '/queues',
	queue: '/topics/alerts/queues/notify',
	groups: '/groups',
	group: '/topics/earthquakes/groups/archive',
	nodes: '/nodes',
	clients: '/clients',
	access: '/access?tab=tenants',
};
const styles = {
	light: { colorScheme: 'light', viewport: { width: 1280, height: 860 } },
	dark: { colorScheme: 'dark', viewport: { width: 1280, height: 860 } },
	narrow: { colorScheme: 'light', viewport: { width: 390, height: 1100 } },
};
/** How long the demo runs before the first screenshot, and how long a page with charts collects samples. */
const [warmUp, sampling] = [100_000, 15_000];

const [given] = process.argv.slice(2);
const demo = given ? null : await startQuire(['demo', '--console'], /(http:\S+)\/console\//);
const browser = await launchBrowser();
try {
	if (demo) await delay(warmUp);
	const tab = await Tab.open(browser, demo?.match[1] ?? new URL(given).origin);
	for (const [name, route] of Object.entries(views)) {
		await tab.go(route);
		await delay(['overview', 'queue', 'group'].includes(name) ? sampling : 1000);
		for (const [style, { colorScheme, viewport }] of Object.entries(styles)) {
			await tab.page.emulateMedia({ colorScheme });
			await tab.page.setViewportSize(viewport);
			await delay(200);
			await tab.page.screenshot({ path: new URL(`screenshots/${name}-${style}.png`, import.meta.url).pathname });
		}
	}
	tab.assertNoErrors();
} finally {
	await browser.close();
	await demo?.stop('SIGTERM');
}
