import { onAbort } from './abort.js';
import { clusterHeader, type ClusterPin } from './cluster.js';
import { QuireError, responseError } from './errors.js';
import { networkError } from './network.js';
import type { Reply, Request } from './request.js';
import { maxTimerDelay } from './time.js';
import { redact, resolveToken, type Token } from './token.js';
import { userAgent } from './version.js';

/** The part of the client's configuration that a single attempt needs. */
export interface Transport {
	fetch: typeof fetch | undefined;
	token: Token | undefined;
	requestTimeout: number;
	/** Undefined in a browser, since CORS does not allow the header. */
	cluster: ClusterPin | undefined;
}

/** fetch does not report upload progress, so a request gets one more timeout period for each this many bytes of body. */
const bytesPerTimeout = 1 << 20;

/**
 * Exchange is one attempt at a request to one broker. Every wait for the network has a timeout, including each read of
 * the body. The timer runs only during such a wait, so a slow consumer does not trigger it. Methods throw only
 * QuireError. The caller must call close.
 */
export class Exchange {
	readonly #transport: Transport;
	readonly #address: string;
	readonly #request: Request;
	readonly #timeout: number;
	readonly #connection = new AbortController();
	readonly #decoder = new TextDecoder();
	#reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
	#token: string | undefined;
	#interrupt: ((error: QuireError) => void) | undefined;
	#sent = false;
	#finished = false;

	constructor(transport: Transport, address: string, request: Request) {
		this.#transport = transport;
		this.#address = address;
		this.#request = request;
		this.#timeout = Math.min(transport.requestTimeout, request.timeout ?? Infinity);
	}

	/** Sends the request and returns a successful response, whose body must be read through this exchange. */
	async open(): Promise<Response> {
		const { method = 'GET', path, body, wait = 0 } = this.#request;
		const headers: Record<string, string> = { ...(userAgent && { 'User-Agent': userAgent }), ...this.#request.headers };
		if (this.#transport.token !== undefined) {
			this.#token = await this.#within(this.#timeout, 'the token function', resolveToken(this.#transport.token));
			headers.Authorization = `Bearer ${this.#token}`;
		}
		const { cluster } = this.#transport;
		if (cluster?.id !== undefined) {
			headers[clusterHeader] = cluster.id;
		}
		const send = this.#transport.fetch ?? fetch;
		const init: RequestInit = { method, headers, body: (body ?? null) as BodyInit | null, cache: 'no-store', signal: this.#connection.signal };
		const timeout = wait + this.#timeout * (1 + (body?.length ?? 0) / bytesPerTimeout);
		this.#sent = true;
		let response: Response;
		try {
			response = await this.#within(timeout, this.#address, (async () => send(this.#address + path, init))());
		} catch (error) {
			cluster?.record(this.#address, undefined, false);
			throw error;
		}
		cluster?.record(this.#address, response.headers.get(clusterHeader) ?? undefined, response.ok);
		// Safari cannot iterate over a stream with `for await`.
		this.#reader = response.body?.getReader();
		if (!response.ok) {
			throw responseError(response.status, response.headers, redact(await this.readAll(), this.#token));
		}
		return response;
	}

	/** Returns the next part of the body, or undefined at its end. The broker may be silent for `idle` milliseconds. */
	async read(idle = 0): Promise<string | undefined> {
		const chunk = this.#reader && (await this.#within(idle + this.#timeout, this.#address, this.#reader.read()));
		if (chunk === undefined || chunk.done) {
			this.#finished = true;
			return undefined;
		}
		return this.#decoder.decode(chunk.value, { stream: true });
	}

	/** Returns the rest of the body. */
	async readAll(): Promise<string> {
		let text = '';
		for (let part = await this.read(); part !== undefined; part = await this.read()) {
			text += part;
		}
		return text;
	}

	/** Sends the request, reads the whole response, and closes the exchange. `onOpen` is called before the body is read. */
	async complete(onOpen?: () => void): Promise<Reply> {
		try {
			const { status, headers } = await this.open();
			onOpen?.();
			return { status, headers, text: await this.readAll() };
		} finally {
			this.close();
		}
	}

	/** Ends the current wait with the same kind of error as a timeout. */
	abandon(message: string): void {
		this.#interrupt?.(new QuireError('unavailable', message, 'check the network and `quire cluster status`', true, this.#sent));
	}

	/** Closes the connection, unless the response was read to its end and the connection can be reused. */
	close(): void {
		if (!this.#finished) {
			this.#connection.abort();
		}
	}

	/** Waits for one step of the exchange, until the timeout passes or the caller's signal aborts. */
	async #within<T>(timeout: number, peer: string, step: Promise<T>): Promise<T> {
		const interrupted = new Promise<never>((_, reject) => (this.#interrupt = reject));
		const unsubscribe = onAbort(this.#request.signal, () => {
			this.#interrupt?.(new QuireError('canceled', 'the request was canceled', '', false, this.#sent));
		});
		const timer = setTimeout(() => {
			this.abandon(`${redact(peer, this.#token)} did not respond for ${Math.round(timeout)} ms`);
		}, Math.min(timeout, maxTimerDelay));
		try {
			return await Promise.race([step, interrupted]);
		} catch (error) {
			throw error instanceof QuireError ? error : networkError(error, this.#address, this.#token);
		} finally {
			clearTimeout(timer);
			unsubscribe();
		}
	}
}
