import { invalidArgument } from './errors.js';

const credentialScheme = /^quire:\/\//i;
const defaultNativePort = 4600;
const defaultHTTPPort = 4680;

/** The brokers to connect to, and the token and pin of a credential URL. */
export interface Addresses {
	/** Base URLs without a trailing slash. */
	urls: string[];
	token: string | undefined;
	pin: string | undefined;
	/** The `urls` that come from a credential URL. */
	ofCredentials: string[];
	/** The native ports of a credential URL, which also serve the HTTP API unless the broker is older. */
	native: string[];
	/** Other ports at which the hosts of a credential URL may serve the HTTP API. */
	spares: string[];
	/** False if a credential URL has the parameter routing=off. */
	routing: boolean;
}

/** Returns the address for a client that is given none: QUIRE_URL, then QUIRE_HTTP, then the local broker. */
export function defaultAddress(): string {
	const env = (globalThis as { process?: { env?: Record<string, string | undefined> } }).process?.env;
	return [env?.QUIRE_URL, env?.QUIRE_HTTP].find((value) => value !== undefined && value !== '') ?? 'http://127.0.0.1:4680';
}

/**
 * Parses broker addresses. An address without a scheme uses HTTPS if the client has a token, so that a token is sent
 * unencrypted only to an address that starts with `http://`. Errors never quote an address, which may hold a secret.
 */
export function parseAddresses(addresses: string | string[], hasToken: boolean, httpPort: number | undefined): Addresses {
	const entries = [addresses].flat().map((entry) => entry.trim());
	const tokens = new Set(entries.map(tokenOfCredentialURL).filter((token) => token !== undefined));
	if (tokens.size > 1) {
		throw invalidArgument('the credential URLs have different tokens', 'create one client for each identity');
	}
	const [token] = tokens;
	const scheme = hasToken || token !== undefined ? 'https' : 'http';
	const urls = entries.flatMap((entry) =>
		credentialScheme.test(entry) ? credentialHosts(entry, httpPort).map(({ first }) => first) : splitList(entry).map((address) => baseURL(address, scheme)),
	);
	if (urls.length === 0) {
		throw invalidArgument('no broker address was given', 'pass one such as http://127.0.0.1:4680');
	}
	const pin = entries.map((entry) => /^quire:\/\/.*[?&]pin=([\w-]+)/i.exec(entry)?.[1]).find((found) => found !== undefined);
	const hosts = entries.filter((entry) => credentialScheme.test(entry)).flatMap((entry) => credentialHosts(entry, httpPort));
	const native = hosts.map((host) => host.native);
	const spares = [...new Set([...hosts.map(({ http }) => http), ...native])].filter((url) => !urls.includes(url));
	const routing = !entries.some((entry) => /^quire:\/\/.*[?&]routing=off(&|$)/i.test(entry));
	return { urls: [...new Set(urls)], token, pin, ofCredentials: hosts.map(({ first }) => first), native, spares, routing };
}

/** Converts the list of HOST:PORT that a broker advertises. The URLs always use HTTPS. */
export function advertisedURLs(advertised: unknown): string[] {
	return (Array.isArray(advertised) ? (advertised as unknown[]) : []).flatMap((address) => {
		try {
			return typeof address === 'string' && !address.includes('/') ? [baseURL(address, 'https')] : [];
		} catch {
			return [];
		}
	});
}

/** Returns the NAME.TOKEN of `quire://NAME.TOKEN@HOST:PORT,…?pin=PIN`, or undefined for any other text. */
export function tokenOfCredentialURL(text: string): string | undefined {
	const login = credentialScheme.test(text) ? splitCredentialURL(text).login : undefined;
	try {
		return login === undefined ? undefined : decodeURIComponent(login);
	} catch {
		throw invalidArgument('the name in the credential URL has an invalid escape', 'use the URL exactly as `quire access create` printed it');
	}
}

function splitCredentialURL(url: string): { login: string | undefined; hosts: string } {
	const authority = url.replace(credentialScheme, '').replace(/\/?(\?.*)?$/s, '');
	const at = authority.lastIndexOf('@');
	return { login: at < 0 ? undefined : authority.slice(0, at), hosts: authority.slice(at + 1) };
}

/** Returns the native and the HTTP port of each host in a credential URL, and which of them to try first. */
function credentialHosts(url: string, httpPort: number | undefined): { native: string; http: string; first: string }[] {
	return splitList(splitCredentialURL(url).hosts).map((address) => {
		const host = address.replace(/:\d+$/, '');
		const port = host === address ? defaultNativePort : Number(address.slice(host.length + 1));
		const native = baseURL(`${host}:${port}`, 'https');
		const http = baseURL(`${host}:${httpPort ?? defaultHTTPPort}`, 'https');
		// A broker on the default native port most likely has the default HTTP port too.
		return { native, http, first: httpPort !== undefined || port === defaultNativePort ? http : native };
	});
}

function splitList(list: string): string[] {
	return list.split(',').map((item) => item.trim()).filter((item) => item !== '');
}

function baseURL(address: string, defaultScheme: string): string {
	const hint = 'use the form https://HOST:PORT, and pass a token with the option `token`';
	let url: URL;
	try {
		url = new URL(address.includes('://') ? address : `${defaultScheme}://${address}`);
	} catch {
		throw invalidArgument('a broker address is not a valid URL', hint);
	}
	if (url.protocol !== 'http:' && url.protocol !== 'https:') {
		throw invalidArgument('a broker address must start with http://, https:// or quire://', hint);
	}
	if (url.username + url.password + url.search + url.hash !== '') {
		throw invalidArgument('a broker address must not have a user, a password, a query or a fragment', hint);
	}
	return url.origin + url.pathname.replace(/\/+$/, '');
}
