import { generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';

export const TOKEN_SECONDS = 5;

/** Starts an OIDC provider on loopback. A request for /token/NAME gets a token for that name. */
export async function startProvider(audience) {
	const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
	const server = createServer().listen(0, '127.0.0.1');
	await once(server, 'listening');
	const issuer = `http://127.0.0.1:${server.address().port}`;
	const token = (sub) => {
		const iat = Math.floor(Date.now() / 1000);
		const claims = { iss: issuer, aud: audience, sub, iat, exp: iat + TOKEN_SECONDS };
		const text = [{ alg: 'RS256', kid: 'key' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
		return `${text}.${sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
	};
	const documents = {
		'/.well-known/openid-configuration': { issuer, jwks_uri: `${issuer}/keys` },
		'/keys': { keys: [{ ...publicKey.export({ format: 'jwk' }), kid: 'key', alg: 'RS256', use: 'sig' }] },
	};
	server.on('request', ({ url }, response) => {
		const body = documents[url] ?? { access_token: token(url.split('/').pop()) };
		response.writeHead(200, { 'Content-Type': 'application/json' }).end(JSON.stringify(body));
	});
	return { issuer, close: () => server.close() };
}
