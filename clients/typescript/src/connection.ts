import { QuireError } from './errors.js';

/** A request, which any broker of the cluster may answer. */
export interface Request {
	method?: string;
	body?: string | Uint8Array | undefined;
	headers?: Record<string, string> | undefined;
	signal?: AbortSignal | undefined;
	/** For how long the broker may wait until it answers, in milliseconds. */
	wait?: number;
	/** The request does no harm if it is made twice. */
	repeatable?: boolean;
}

/** A token, or where to get one that may change. */
export type Token = string | (() => string | Promise<string>);

/** How long an answer may take beside what the broker waits. */
const answerIn = 20_000;

/** Sends requests to one of several brokers, and goes on with the next one when that is away. */
export class Connection {
	readonly #addresses: string[];
	readonly #patience: number;
	readonly #token: Token | undefined;
	#at = 0;

	constructor(addresses: string[], patience: number, token?: Token) {
		this.#addresses = addresses.map((a) => (a.includes('://') ? a : `http://${a}`).replace(/\/+$/, ''));
		this.#patience = patience;
		this.#token = token;
	}

	/** Gives the answer of a broker, or throws a QuireError. What fails for a while is tried again. */
	async send(path: string, request: Request = {}): Promise<Response> {
		const { signal, wait = 0, repeatable = (request.method ?? 'GET') === 'GET' } = request;
		const until = Date.now() + this.#patience;
		for (let pause = 50; ; pause = Math.min(2 * pause, 2000)) {
			signal?.throwIfAborted();
			let error: QuireError;
			try {
				return await this.#once(path, request, wait);
			} catch (e) {
				signal?.throwIfAborted();
				error = e instanceof QuireError ? e : unanswered(e);
			}
			if (!error.again || (error.unknown && !repeatable) || Date.now() + error.retryAfter + pause > until) {
				throw error;
			}
			this.#at++;
			await sleep(error.retryAfter + pause * (0.5 + Math.random() / 2), signal);
		}
	}

	async #once(path: string, request: Request, wait: number): Promise<Response> {
		const address = this.#addresses[this.#at % this.#addresses.length] ?? '';
		const token = typeof this.#token === 'function' ? await this.#token() : this.#token;
		const late = new AbortController();
		const timer = setTimeout(() => { late.abort(new Error('no answer came in time')); }, wait + answerIn);
		try {
			const response = await fetch(address + path, {
				method: request.method ?? 'GET',
				body: (request.body ?? null) as BodyInit | null,
				headers: { ...request.headers, ...(token === undefined ? {} : { Authorization: `Bearer ${token}` }) },
				signal: request.signal ? AbortSignal.any([request.signal, late.signal]) : late.signal,
			});
			if (!response.ok) {
				throw await QuireError.of(response);
			}
			return response;
		} finally {
			clearTimeout(timer);
		}
	}
}

/** The error of a request without an answer, which may have reached a broker. */
function unanswered(cause: unknown): QuireError {
	const refused = cause instanceof Error && (cause.cause as { code?: string } | undefined)?.code === 'ECONNREFUSED';
	return new QuireError('unavailable', 'no broker answered', 'check the address, and that the broker runs with --http', true, !refused, undefined, { cause });
}

/** Waits, but no longer than the signal lets it. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
	return new Promise((resolve, reject) => {
		const stop = () => {
			clearTimeout(timer);
			reject(signal?.reason as Error);
		};
		const timer = setTimeout(() => {
			signal?.removeEventListener('abort', stop);
			resolve();
		}, ms);
		signal?.addEventListener('abort', stop, { once: true });
	});
}
