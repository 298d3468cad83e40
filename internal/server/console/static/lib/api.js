// The client of the HTTP API. All URLs are relative, so the console works behind any path prefix.
import { parseJSON } from './json.js';

/**
 * @typedef {Record<string, string | number | boolean | string[] | undefined>} Query
 * @typedef {{query?: Query, signal?: AbortSignal, json?: unknown, body?: string | Uint8Array,
 *   headers?: Record<string, string>, timeout?: number}} Options
 */

const readTimeout = 15_000;
const writeTimeout = 60_000;

/** An error response, or the lack of a response, in which case status is 0. */
export class ApiError extends Error {
	/** @param {number} status @param {{detail: string, code?: string, hint?: string, outcome?: string}} problem */
	constructor(status, problem) {
		super(problem.detail);
		this.status = status;
		this.code = problem.code ?? '';
		this.hint = problem.hint ?? '';
		this.maybeApplied = problem.outcome === 'unknown';
	}
}

/** Dispatches "unauthorized" when a request needs a login, and "changed" after an action of the user. */
export const events = new EventTarget();

/** A template tag that escapes each value as one path segment. @param {TemplateStringsArray} parts @param {string[]} values */
export const path = (parts, ...values) => String.raw({ raw: parts }, ...values.map(encodeURIComponent));

/** Encodes a query with its "?", leaving out undefined and false values. @param {Query} query */
export function encodeQuery(query) {
	const pairs = Object.entries(query).flatMap(([name, value]) =>
		[value].flat().flatMap((v) => (v === undefined || v === false ? [] : [`${name}=${encodeURIComponent(v)}`])),
	);
	return pairs.length > 0 ? `?${pairs.join('&')}` : '';
}

/**
 * Returns the path and query of a request. Proxies decode %2F, and browsers remove the segments "." and "..", so such
 * segments are passed in the query, with "-" in their place.
 * @param {string} route
 * @param {Query} query
 */
export function encodeRoute(route, query) {
	const isFragile = (/** @type {string} */ part) => /%2F|%5C|^(\.\.?|-)$/.test(part);
	const parts = route.split('/');
	const segment = parts.filter(isFragile).map(decodeURIComponent);
	return parts.map((part) => (isFragile(part) ? '-' : part)).join('/') + encodeQuery({ ...query, segment });
}

/** @param {string} method @param {string} route @param {Options} options */
async function requestText(method, route, { query = {}, signal, json, body, headers, timeout }) {
	const limit = AbortSignal.timeout(timeout ?? (method === 'GET' ? readTimeout : writeTimeout));
	const outcome = method === 'GET' ? 'none' : 'unknown';
	let response, text;
	try {
		// The page's own URL may contain the password of a proxy, which fetch would reject.
		response = await fetch(new URL(`../v1/${encodeRoute(route, query)}`, location.origin + location.pathname), {
			method,
			// The broker accepts the session cookie only with this header, which other sites cannot send.
			headers: { 'Quire-Console': '1', ...headers },
			body: json === undefined ? /** @type {BodyInit=} */ (body) : JSON.stringify(json),
			signal: signal ? AbortSignal.any([signal, limit]) : limit,
			cache: 'no-store',
		});
		text = await response.text();
	} catch {
		const detail = limit.aborted ? 'the broker did not respond in time' : 'the broker cannot be reached';
		throw new ApiError(0, { detail, hint: 'check that it is running', outcome });
	}
	if (response.ok) return text;
	if (!response.headers.get('Content-Type')?.includes('problem+json')) {
		const detail = `a proxy responded with status ${response.status}`;
		const hint = response.status === 401 ? 'reload the page to log in to the proxy' : 'check that the broker behind it is running';
		throw new ApiError(0, { detail, hint, outcome });
	}
	if (response.status === 401 && route !== 'login') events.dispatchEvent(new Event('unauthorized'));
	throw new ApiError(response.status, parseJSON(text));
}

/** Sends a request and returns its JSON response, if any. @param {string} method @param {string} route @param {Options} options */
export async function request(method, route, options = {}) {
	const text = await requestText(method, route, options);
	return text === '' ? undefined : parseJSON(text);
}

/** @param {string} route @param {Options} options */
export const get = (route, options = {}) => request('GET', route, options);

/** @param {string} route @param {Options} options */
export const post = (route, options = {}) => request('POST', route, options);

/**
 * One page of a list. `next` is the cursor of the next page, and `last` is the line that held it.
 * @template T
 * @typedef {{items: T[], next?: string, last?: any}} Page
 */

/** Reads a response in JSON Lines. @param {string} route @param {Options} options @returns {Promise<Page<any>>} */
export async function list(route, options = {}) {
	const items = (await requestText('GET', route, options)).split('\n').filter(Boolean).map(parseJSON);
	const last = items.at(-1)?.type === 'cursor' ? items.pop() : undefined;
	return { items, next: last?.cursor, last };
}

/** Returns a header that makes the retry of a request safe. crypto.randomUUID would need HTTPS. */
export const idempotencyKey = () => ({ 'Idempotency-Key': crypto.getRandomValues(new Uint32Array(4)).join('-') });
