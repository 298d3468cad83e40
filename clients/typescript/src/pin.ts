// Trust in a cluster's certificate authority (CA) by the pin in a credential URL. fetch cannot check a pin, so this uses
// Node's own modules. They are loaded at run time, so that bundlers for browsers do not see them.
import type * as Crypto from 'node:crypto';
import type * as Https from 'node:https';
import type * as Stream from 'node:stream';
import type * as Tls from 'node:tls';

import { networkError } from './network.js';

interface Modules {
	crypto: typeof Crypto;
	https: typeof Https;
	stream: typeof Stream;
	tls: typeof Tls;
}

/**
 * The protocol `quire` selects the cluster's own certificate instead of an external one. The next names the pin, for a
 * cluster that is replacing its CA.
 */
function protocols(pin: string): string[] {
	return ['http/1.1', 'quire', `quire-pin-${pin.slice(0, 12)}`];
}

/**
 * Returns a fetch that accepts brokers which the runtime trusts, and otherwise those whose CA has the pin. It returns
 * undefined outside Node, and before Node 20.16. With `only`, the runtime's trust does not count.
 */
export function fetchWithPin(pin: string, only = false): typeof fetch | undefined {
	const load = (globalThis as { process?: { getBuiltinModule?: (name: string) => unknown } }).process?.getBuiltinModule;
	if (load === undefined) {
		return undefined;
	}
	const node = { crypto: load('crypto'), https: load('https'), stream: load('stream'), tls: load('tls') } as Modules;
	let agent: Https.Agent | undefined;
	return async (input, init = {}) => {
		const url = new URL(input as string);
		if (agent === undefined && !only) {
			try {
				return await fetch(url, init);
			} catch (error) {
				// A certificate error comes before the request is sent, so sending it again is safe.
				if (networkError(error, '', undefined).code !== 'untrusted') {
					throw error;
				}
			}
		}
		if (agent === undefined) {
			const ca = await pinnedAuthority(node, url, pin, init.signal);
			// Host names are not checked, because only the cluster's nodes have certificates from its CA.
			agent ??= new node.https.Agent({ ca, ALPNProtocols: protocols(pin), keepAlive: true, checkServerIdentity: () => undefined });
		}
		return request(node, agent, url, init);
	};
}

/** Fetches a broker's certificate chain, without sending anything, and returns the certificate with the pin in PEM. */
function pinnedAuthority({ crypto, tls }: Modules, url: URL, pin: string, signal: AbortSignal | null | undefined): Promise<string> {
	return new Promise((resolve, reject) => {
		const host = url.hostname.replace(/^\[|\]$/g, '');
		const socket = tls.connect({ host, port: Number(url.port || 443), ALPNProtocols: protocols(pin), rejectUnauthorized: false });
		signal?.addEventListener('abort', () => socket.destroy(new Error('the request was canceled')), { once: true });
		socket.on('error', reject).once('secureConnect', () => {
			const seen = new Set<Tls.DetailedPeerCertificate>();
			let next: Tls.DetailedPeerCertificate | undefined = socket.getPeerCertificate(true);
			socket.destroy();
			for (; next !== undefined && 'raw' in next && !seen.has(next); next = next.issuerCertificate as typeof next | undefined) {
				seen.add(next);
				const certificate = new crypto.X509Certificate(next.raw);
				if (crypto.createHash('sha256').update(certificate.publicKey.export({ type: 'spki', format: 'der' })).digest('base64url') === pin) {
					resolve(certificate.toString());
					return;
				}
			}
			reject(Object.assign(new Error('it is not from the CA pinned in the URL'), { code: 'CERT_PIN_MISMATCH' }));
		});
	});
}

function request({ https, stream }: Modules, agent: Https.Agent, url: URL, { method, headers, body, signal }: RequestInit): Promise<Response> {
	return new Promise((resolve, reject) => {
		const options = { agent, method, headers: headers as Record<string, string>, signal: signal ?? undefined };
		const outgoing = https.request(url, options, (incoming) => {
			const status = incoming.statusCode ?? 502;
			const content = [204, 205, 304].includes(status) ? (incoming.resume(), null) : (stream.Readable.toWeb(incoming) as ReadableStream);
			try {
				resolve(new Response(content, { status, headers: incoming.headers as Record<string, string> }));
			} catch (error) {
				outgoing.destroy(error as Error); // a proxy sent a status or a header that Response rejects
			}
		});
		// With a string body, Node would encode the headers as UTF-8 too, although they already hold bytes.
		outgoing.on('error', reject).end(typeof body === 'string' ? new TextEncoder().encode(body) : (body ?? undefined));
	});
}
