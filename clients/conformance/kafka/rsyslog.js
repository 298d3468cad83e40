// rsyslog's Kafka modules. It has no headers, and its input module passes on only the values.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { lines, until } from './process.js';

/** Runs rsyslogd on a file with these lines until done(lines of that file) holds, and returns the file's lines. */
async function runUntil(configure, initial, done) {
	const dir = await mkdtemp(join(tmpdir(), 'quire-rsyslog-'));
	const [config, file] = [join(dir, 'rsyslog.conf'), join(dir, 'records')];
	const read = async () => lines(await readFile(file, 'utf8'));
	await writeFile(file, initial.map((line) => `${line}\n`).join(''));
	await writeFile(config, `global(workDirectory="${dir}")\n${configure(file)}`);
	const daemon = spawn('/usr/sbin/rsyslogd', ['-n', '-f', config, '-i', join(dir, 'pid')], { stdio: ['ignore', 'ignore', 'inherit'] });
	const exited = once(daemon, 'exit');
	try {
		await until('rsyslog', async () => done(await read()));
		daemon.kill('SIGTERM');
		await exited;
		return await read();
	} finally {
		daemon.kill('SIGKILL');
		await rm(dir, { recursive: true, force: true });
	}
}

const list = (brokers) => JSON.stringify(brokers.split(','));

/** Ships KEY|VALUE lines from a file until arrived() holds. */
export function ship(brokers, topic, codec, records, arrived) {
	const configure = (file) => `
		module(load="imfile")
		module(load="omkafka")
		template(name="key" type="string" string="%rawmsg:F,124:1%")
		template(name="value" type="string" string="%rawmsg:F,124:2%")
		ruleset(name="ship") {
			action(type="omkafka" broker=${list(brokers)} topic="${topic}" dynaKey="on" key="key" template="value"
				confParam=["compression.codec=${codec}"])
		}
		input(type="imfile" file="${file}" tag="test" ruleset="ship")`;
	return runUntil(configure, records, arrived);
}

/** Returns the values of count records, which it reads in a group. It commits when it stops. */
export function collect(brokers, topic, group, count) {
	const configure = (file) => `
		module(load="imkafka")
		template(name="value" type="string" string="%rawmsg%\\n")
		ruleset(name="collect") { action(type="omfile" file="${file}" template="value") }
		input(type="imkafka" broker=${list(brokers)} topic="${topic}" consumergroup="${group}" ruleset="collect"
			confParam=["auto.offset.reset=earliest"])`;
	return runUntil(configure, [], (values) => values.length >= count);
}
