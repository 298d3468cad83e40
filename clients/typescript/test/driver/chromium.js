// The scenario driver for Chromium. CHROMIUM names the browser if it is not on PATH.
//
// The page is served over plain HTTP under a name other than localhost, so it is not a secure context.
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { delimiter, join } from 'node:path';

import { chromium } from 'playwright-core';

import { serve } from './stdio.js';

const host = 'shop.test';

function findChromium() {
	const candidates = process.env.PATH.split(delimiter).flatMap((dir) => [join(dir, 'chromium'), join(dir, 'chromium-browser')]);
	const path = process.env.CHROMIUM ?? candidates.find((candidate) => existsSync(candidate));
	if (!path) {
		throw new Error('chromium is not on PATH: install it, or set CHROMIUM to its path');
	}
	return path;
}

async function servePage(request, response) {
	if (/^\/(dist|test\/driver)\/\w+\.js$/.test(request.url)) {
		const script = await readFile(new URL(`../..${request.url}`, import.meta.url));
		response.writeHead(200, { 'Content-Type': 'text/javascript' }).end(script);
	} else {
		response.writeHead(200, { 'Content-Type': 'text/html' }).end('<!doctype html><title>Quire scenarios</title>');
	}
}

const server = createServer((request, response) => servePage(request, response).catch(() => response.writeHead(404).end()));
await once(server.listen(0, '127.0.0.1'), 'listening');
const origin = `http://${host}:${server.address().port}`;

const browser = await chromium.launch({
	executablePath: findChromium(),
	// No other name resolves, so the browser cannot reach anything but loopback.
	args: [`--host-resolver-rules=MAP ${host} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1`, '--no-proxy-server', '--disable-gpu', '--disable-quic'],
});
try {
	const page = await browser.newPage();
	page.on('pageerror', (error) => {
		console.error('uncaught error in the page:', error);
		process.exit(1);
	});
	await page.goto(origin);
	if (await page.evaluate(() => globalThis.isSecureContext)) {
		throw new Error(`${origin} is a secure context, so the scenarios would not cover plain-HTTP pages`);
	}
	// Commands and responses cross as JSON text, which is much faster than Playwright's own serialization.
	const executeInPage = async (text) => JSON.stringify(await (await import('/test/driver/commands.js')).execute(JSON.parse(text)));
	await serve({ name: `TypeScript in Chromium ${browser.version()}`, origin }, async (command) =>
		JSON.parse(await page.evaluate(executeInPage, JSON.stringify(command))),
	);
} finally {
	await browser.close();
	server.close();
}
