import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

import { chromium } from 'playwright-core';

/** Starts Chromium from PATH or CHROMIUM. No name resolves, so it can reach only loopback. */
export function launchBrowser() {
	const candidates = process.env.PATH.split(delimiter).flatMap((dir) => [join(dir, 'chromium'), join(dir, 'chromium-browser')]);
	const executablePath = process.env.CHROMIUM ?? candidates.find((candidate) => existsSync(candidate));
	if (!executablePath) throw new Error('chromium is not on PATH: install it, or set CHROMIUM to its path');
	const args = ['--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1', '--no-proxy-server', '--disable-gpu', '--disable-quic'];
	return chromium.launch({ executablePath, args });
}

/** Tab is a browser tab with the console. It records console errors, policy violations and requests. */
export class Tab {
	page;
	/** Requests with a method other than GET, except for previews. */
	writes = [];
	/** The command lines that forms have shown when they were submitted. */
	commands = new Set();
	#base;
	#errors = [];

	/** `base` is the URL under which /console/ and /v1/ are served. */
	static async open(browser, base, options = {}) {
		const tab = new Tab();
		// The test's cluster has its own certificate authority.
		const context = await browser.newContext({ ignoreHTTPSErrors: true, reducedMotion: 'reduce', viewport: { width: 1280, height: 800 }, ...options });
		const page = await context.newPage();
		[tab.page, tab.#base] = [page, base];
		page.setDefaultTimeout(Number(process.env.CONSOLE_TIMEOUT ?? 60_000));
		// Chromium reports policy violations and failed requests as console errors.
		page.on('console', (message) => ['error', 'warning'].includes(message.type()) && tab.#errors.push(`${message.text()} (${message.location().url})`));
		page.on('pageerror', (error) => tab.#errors.push(String(error.stack)));
		page.on('request', (request) => {
			if (!request.url().startsWith(`${base}/`)) tab.#errors.push(`request outside ${base}: ${request.url()}`);
			if (request.method() !== 'GET' && !request.url().includes('dry-run')) tab.writes.push(`${request.method()} ${request.url()}`);
		});
		return tab;
	}

	/** Goes to a view, given as the part of its URL after "#". */
	go(route) {
		return this.page.goto(`${this.#base}/console/#${route}`);
	}

	/** Waits until a string or regular expression is visible. */
	sees(text, within = this.page) {
		return within.getByText(text).filter({ visible: true }).first().waitFor();
	}

	/** Waits until a string or regular expression is no longer visible. */
	seesNo(text, within = this.page) {
		return within.getByText(text).filter({ visible: true }).first().waitFor({ state: 'detached' });
	}

	/** Waits until a figure has a value. */
	seesStat(label, value) {
		return this.page.getByRole('group', { name: label, exact: true }).getByText(value, { exact: true }).waitFor();
	}

	/** The topmost dialog. */
	get dialog() {
		return this.page.locator('dialog[open]').last();
	}

	row(text) {
		return this.page.getByRole('row').filter({ hasText: text });
	}

	button(name, within = this.page) {
		return within.getByRole('button', { name, exact: true });
	}

	link(name, within = this.page) {
		return within.getByRole('link', { name, exact: true });
	}

	/** Opens an action's dialog and fills in its fields by label. */
	async begin(name, fields = {}, within = this.page) {
		await this.button(name, within).click();
		for (const [label, value] of Object.entries(fields)) {
			const field = this.dialog.getByLabel(label, { exact: true });
			await (value.option === undefined ? field.fill(value) : field.selectOption(value.option));
		}
	}

	/** Submits the topmost dialog, and waits for a message. */
	async submit(expected) {
		await this.dialog.locator('[type=submit]:enabled').waitFor();
		await this.collectCommands();
		await this.dialog.locator('[type=submit]').click();
		await this.sees(expected);
	}

	async collectCommands() {
		for (const line of await this.page.locator('.command.prompt code').allTextContents()) this.commands.add(line);
	}

	/** Fails if the browser has reported an error since the last call, unless it matches `expected`. */
	assertNoErrors(expected) {
		assert.deepEqual(this.#errors.splice(0).filter((error) => !expected?.test(error)), []);
	}
}
