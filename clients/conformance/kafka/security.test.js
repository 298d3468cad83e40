// Every client logs in to a cluster that requires TLS, with SASL and with a client certificate.
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { confluent, franz, java, kcat, libraries } from './clients.js';
import { Cluster } from './cluster.js';
import { run } from './process.js';
import { startProvider, TOKEN_SECONDS } from './provider.js';
import { content, grouped, records } from './records.js';

const provider = await startProvider('quire');
const cluster = new Cluster();
const dir = await mkdtemp(join(tmpdir(), 'quire-certificates-'));
const clientCA = join(dir, 'ca.pem');

/** Writes a new key and its certificate to one PEM file. */
async function createCertificate(file, name, ...flags) {
	const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc', '-keyout', '-'];
	await writeFile(file, (await run(['openssl', 'req', '-x509', ...key, '-subj', `/CN=${name}`, ...flags])).stdout);
}

const scram = (mechanism) => async (name, rule) => ({ ...(await logins['SASL/PLAIN'](name, rule)), KAFKA_MECHANISM: mechanism });
const bearer = (name) => ({ ...cluster.login(`${name}.unused`), KAFKA_MECHANISM: 'OAUTHBEARER', KAFKA_TOKEN_URL: `${provider.issuer}/token/${name}` });

/** Returns the clients whose drivers have a method. sarama leaves SCRAM to the program. */
function clientsWith(method) {
	if (method === 'OAUTHBEARER') return [java, confluent, franz];
	return [...libraries, kcat].filter(({ name }) => name !== 'sarama' || !method.startsWith('SCRAM'));
}

/** Each function creates an identity with one rule, and returns its login. */
const logins = {
	async 'SASL/PLAIN'(name, rule) {
		const [url] = await cluster.quire(['access', 'create', name, '--allow', rule]);
		return cluster.login(/^quire:\/\/([^@]+)@/.exec(url)[1]);
	},
	'SCRAM-SHA-256': scram('SCRAM-SHA-256'),
	'SCRAM-SHA-512': scram('SCRAM-SHA-512'),
	async OAUTHBEARER(name, rule) {
		await cluster.quire(['access', 'create', name, '--external', '--allow', rule]);
		return bearer(name);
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
	await cluster.start({ clientCA, flags: ['--oidc-issuer', provider.issuer, '--oidc-audience', 'quire'] });
});
after(() => Promise.all([rm(dir, { recursive: true }), cluster.remove(), provider.close()]));

for (const [i, [method, createLogin]] of Object.entries(logins).entries()) {
	test(`clients log in with ${method}`, async (t) => {
		const clients = clientsWith(method);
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
			if (!clients.includes(kcat)) return;
			await assert.rejects(kcat.produce(cluster.brokers, topicOf(java), 'none', ['k|v'], reader), /Topic authorization failed/);
		});
	});
}

test('consumers outlive their first OAUTHBEARER tokens', async () => {
	await cluster.createTopic('late', 1);
	const login = await logins.OAUTHBEARER('patient', 'write,share:late');
	const consumers = clientsWith('OAUTHBEARER').map((client) => client.consume(cluster.brokers, 'late', `late.${client.name}`, 1, login));
	const producer = setTimeout(3000 * TOKEN_SECONDS).then(() => franz.produce(cluster.brokers, 'late', 'none', ['k|v'], login));
	const [, ...consumed] = await Promise.all([producer, ...consumers]);
	assert.deepEqual(consumed.flat().map(content), Array(consumers.length).fill('k|v|codec=none'));
});

test('a wrong password is reported as such', async () => {
	await cluster.createTopic('locked', 1);
	for (const method of ['SASL/PLAIN', 'SCRAM-SHA-512']) {
		const login = { ...(await logins[method]('forgetful', 'write:locked')), KAFKA_PASSWORD: 'wrong' };
		await assert.rejects(java.produce(cluster.brokers, 'locked', 'none', ['k|v'], login), /SaslAuthenticationException/);
		await assert.rejects(kcat.produce(cluster.brokers, 'locked', 'none', ['k|v'], login), /SASL authentication error/);
	}
	await assert.rejects(java.produce(cluster.brokers, 'locked', 'none', ['k|v'], bearer('unknown')), /SaslAuthenticationException.*oidc-issuer/);
	assert.deepEqual(await cluster.records('locked'), []);
});
