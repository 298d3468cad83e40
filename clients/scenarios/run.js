// Runs the scenarios against a client: QUIRE=BINARY node run.js [--only TEXT] [--peer 'DRIVER ARGUMENT…'] -- DRIVER [ARGUMENT…]
import { readdir, readFile } from 'node:fs/promises';
import { parseArgs } from 'node:util';

import { Broker } from './broker.js';
import { Driver } from './driver.js';
import { runScenario } from './scenario.js';

/** Scenarios mostly wait, so running a few at a time shortens the run without loading the machine. */
const concurrency = 4;

async function loadScenarios(only) {
	const directory = new URL('cases/', import.meta.url);
	const scenarios = [];
	for (const file of (await readdir(directory)).sort()) {
		for (const scenario of JSON.parse(await readFile(new URL(file, directory), 'utf8'))) {
			scenarios.push({ ...scenario, name: `${file.replace('.json', '')}: ${scenario.name}` });
		}
	}
	return scenarios.filter(({ name }) => name.includes(only));
}

/** Returns the number of failed scenarios. */
async function runAll(scenarios, environment) {
	const remaining = scenarios.entries();
	let failures = 0;
	const work = async () => {
		for (const [i, scenario] of remaining) {
			try {
				await runScenario(scenario, `scenario-${i}`, environment);
				console.log(`ok    ${scenario.name}`);
			} catch (error) {
				failures++;
				console.log(`FAIL  ${scenario.name}\n  ${error.message}`);
			}
		}
	};
	await Promise.all(Array.from({ length: concurrency }, work));
	return failures;
}

const options = { only: { type: 'string', default: '' }, peer: { type: 'string' } };
const { values, positionals: command } = parseArgs({ allowPositionals: true, options });
const selected = await loadScenarios(values.only);
if (command.length === 0 || selected.length === 0) {
	console.error(command.length === 0 ? 'usage: node run.js [--only TEXT] [--peer DRIVER] -- DRIVER [ARGUMENT…]' : `no scenario name contains "${values.only}"`);
	process.exit(2);
}

const started = performance.now();
const driver = await Driver.create(command);
let broker, peer;
try {
	if (values.peer) peer = await Driver.create(values.peer.split(' '));
	const { name, origin, native } = driver.greeting;
	const scenarios = selected.filter((scenario) => !native || scenario.native);
	broker = await Broker.create(...(origin ? ['--http-cors', origin] : []));
	const failures = await runAll(scenarios, { broker, driver, peer: peer ?? driver });
	console.log(`${name}: ${scenarios.length - failures} passed, ${failures} failed in ${Math.round((performance.now() - started) / 1000)} s`);
	process.exitCode = failures === 0 ? 0 : 1;
} finally {
	await broker?.remove();
	await driver.close();
	await peer?.close();
}
