// Every client logs in to a cluster that requires TLS, with SASL/PLAIN and with a client certificate.
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { java, kcat, libraries } from './clients.js';
import { Cluster } from './cluster.js';
import { run } from './process.js';
import { content, grouped, records } from './records.js';

const cluster = new Cluster();
const dir = await mkdtemp(join(tmpdir(), 'quire-certificates-'));
const clientCA = join(dir, 'ca.pem');

/** Writes a new key and its certificate to one PEM file. */
async function createCertificate(file, name, ...flags) {
	const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc', '-keyout', '-'];
	await writeFile(file, (await run(['openssl', 'req', '-x509', ...key, '-subj', `/CN=${name}`, ...flags])).stdout);
}

/** Each function creates an identity with one rule, and returns its login. */
const logins = {
	async 'SASL/PLAIN'(name, rule) {
		const [url] = await cluster.quire(['access', 'create', name, '--allow', rule]);
		return cluster.login(/^quire:\/\/([^@]+)@/.exec(url)[1]);
	},
	async 'a client certificate'(name, rule) {
		await cluster.quire(['access', 'create', name, '--external', '--allow', rule]);
		const file = join(dir, `${name}.pem`);
		await createCertificate(file, name, '-CA', clientCA, '-addext', 'basicConstraints=CA:FALSE');
		return { KAFKA_CA: cluster.ca, KAFKA_CERTIFICATE: file };
	},
};

before(async () => {
	await createCertificate(clientCA, 'clients');
	await cluster.start({ clientCA });
});
after(() => Promise.all([rm(dir, { recursive: true }), cluster.remove()]));

for (const [i, [method, createLogin]] of Object.entries(logins).entries()) {
	test(`clients log in with ${method}`, async (t) => {
		const clients = [...libraries, kcat];
		const topicOf = (client) => `login${i}.${client.name}`;
		const login = await createLogin(`shop${i}`, `write,share:login${i}.*`);
		const reader = await createLogin(`reader${i}`, `read:login${i}.*`);
		for (const client of clients) await cluster.createTopic(topicOf(client), 3);

		for (const client of clients) {
			await t.test(`${client.name} produces, and consumes in a group`, async () => {
				const [topic, written] = [topicOf(client), records(client.name)];
				await client.produce(cluster.brokers, topic, 'none', written, login);
				const consumed = await client.consume(cluster.brokers, topic, topic, written.length, login);
				assert.deepEqual(grouped(consumed.map(content)), grouped(written.map((line) => `${line}|codec=none`)));
			});
		}

		await t.test('an identity that may only read cannot produce', async () => {
			await assert.rejects(java.produce(cluster.brokers, topicOf(java), 'none', ['k|v'], reader), /TopicAuthorizationException/);
			await assert.rejects(kcat.produce(cluster.brokers, topicOf(java), 'none', ['k|v'], reader), /Topic authorization failed/);
		});
	});
}

test('a wrong password is reported as such', async () => {
	await cluster.createTopic('locked', 1);
	const login = { ...(await logins['SASL/PLAIN']('forgetful', 'write:locked')), KAFKA_PASSWORD: 'wrong' };
	await assert.rejects(java.produce(cluster.brokers, 'locked', 'none', ['k|v'], login), /SaslAuthenticationException/);
	await assert.rejects(kcat.produce(cluster.brokers, 'locked', 'none', ['k|v'], login), /SASL authentication error/);
	assert.deepEqual(await cluster.records('locked'), []);
});
