import type { Addresses } from './addresses.js';
import { Brokers } from './brokers.js';
import { checkOptions } from './check.js';
import { type Problem, problemError, QuireError, withOutcome } from './errors.js';
import { Exchange, type Transport } from './exchange.js';
import type { Logger } from './log.js';
import type { Reply, Request } from './request.js';
import { RetryState } from './retry.js';
import { Router, type Routing } from './router.js';
import type { Route } from './routes.js';
import { EventParser, type ServerEvent } from './sse.js';
import { sleep } from './time.js';
import type { Tracing } from './tracing.js';

/** The client's options after validation, with defaults applied. */
export interface Config extends Transport {
	addresses: Addresses;
	/** False if the program or the runtime may accept any certificate. */
	verifiesCertificates: boolean;
	/** Undefined if all requests go to the current broker. */
	routing: Routing | undefined;
	tracing: Tracing | undefined;
	logger: Logger;
	retryTimeout: number;
	reconnectTimeout: number;
	onRetry: ((error: QuireError) => void) | undefined;
	onShortDuplicateWindow: (topic: string, seconds: number) => void;
}

/** A broker sends a comment on an idle event stream at this interval. */
const eventKeepAliveInterval = 15_000;

/** An event stream that stayed open this long counts as a success, which resets the backoff. */
const stableStreamAge = 1000;

/** The time limit for asking a broker for the addresses of the others. */
const refreshTimeout = 3000;

/** The attempts at one request. */
interface Attempts {
	state: RetryState;
	started: number;
	/** The last error from an address that the program gave. */
	lastGivenError?: QuireError;
}

/** A call that is being retried. */
interface RetriedCall {
	/** By `performance.now`. */
	started: number;
	ended: Promise<void>;
}

/** Connection sends requests to one of several brokers, retries them, and moves to the next broker after a failure. */
export class Connection {
	readonly #config: Config;
	readonly #brokers: Brokers;
	readonly #router: Router | undefined;
	/** Until a broker has responded, the addresses may be wrong, so even long-running loops stop after retryTimeout. */
	#reached = false;
	/** The single calls that have failed at least once and are still being retried. */
	readonly #retried = new Set<RetriedCall>();

	constructor(config: Config) {
		this.#config = config;
		this.#brokers = new Brokers(config.addresses, config.verifiesCertificates);
		this.#router = config.routing && new Router(config, config.routing);
	}

	/** The base URL of the broker that gets the next request. */
	get address(): string {
		return this.#brokers.current;
	}

	get tracing(): Tracing | undefined {
		return this.#config.tracing;
	}

	get logger(): Logger {
		return this.#config.logger;
	}

	get requestTimeout(): number {
		return this.#config.requestTimeout;
	}

	get reconnectTimeout(): number {
		return this.#config.reconnectTimeout;
	}

	/** Returns a promise for the end of each single call that started at or after `since` and is being retried. */
	retriedCalls(since: number): Promise<void>[] {
		return [...this.#retried].filter(({ started }) => started >= since).map(({ ended }) => ended);
	}

	/** Sends a request whose response body is not needed. */
	async send(request: Request): Promise<Reply> {
		return this.call(request, (reply) => reply);
	}

	/**
	 * Sends a request and parses the response. The whole body is read and parsed inside the retry loop, so a response
	 * that is cut, stalled or malformed is retried like one that never arrived. If `request` is a function, it is called
	 * for each attempt.
	 */
	async call<T>(request: Request | (() => Request), parse: (reply: Reply) => T): Promise<T> {
		const build = typeof request === 'function' ? request : () => request;
		const started = performance.now();
		let attempt = build();
		checkOptions(attempt, { signal: 'signal' });
		let endRetries: (() => void) | undefined;
		let mayRoute = true;
		try {
			for (const attempts = this.#start(attempt); ; attempt = build()) {
				throwIfCanceled(attempt, attempts.state);
				if (attempt.gate && !(await attempt.gate.enter(Math.max(this.#config.retryTimeout, this.#config.requestTimeout), attempt.signal))) {
					throwIfCanceled(attempt, attempts.state);
					throw attempts.state.outcome(noTurn());
				}
				const route = mayRoute ? this.#router?.choose(attempt) : undefined;
				const broker = route?.url ?? this.#brokers.current;
				let reply: Reply, result: T;
				try {
					// A request that pauses between attempts holds up no other.
					reply = await this.#fetch(broker, route, attempt).finally(() => attempt.gate?.leave());
					result = parseReply(reply, parse);
				} catch (error) {
					if (route && error instanceof QuireError && this.#brokers.soften(broker, error).again) {
						route.fail();
						mayRoute = false; // The route may pass its next check, and fail this request again.
					}
					endRetries ??= attempt.longRunning ? undefined : this.#noteRetries(started);
					await this.#waitOrThrow(error, broker, attempt, attempts);
					continue;
				}
				this.#router?.learn(attempt, broker, route, reply);
				this.#reportDuplicateWindow(attempt, reply);
				return result;
			}
		} finally {
			endRetries?.();
		}
	}

	/** Follows server-sent events. `build` is called for each connection, and returns the request that resumes the stream. */
	async *events(build: () => Request): AsyncGenerator<ServerEvent> {
		let request = build();
		for (let attempts = this.#start(request); ; request = build()) {
			request.signal?.throwIfAborted();
			const broker = this.#brokers.current;
			const exchange = this.#exchange(broker, request);
			let opened = Infinity;
			try {
				if (this.#needsRefresh(broker, request)) {
					await this.#refresh(broker, request);
				}
				await exchange.open();
				this.#reached = true;
				opened = Date.now();
				yield* readEvents(exchange);
			} catch (error) {
				exchange.close();
				if (Date.now() - opened >= stableStreamAge) {
					attempts = this.#start(request);
				}
				await this.#waitOrThrow(error, broker, request, attempts);
			} finally {
				exchange.close();
			}
		}
	}

	/** Lists a call as being retried, until the returned function is called. */
	#noteRetries(started: number): () => void {
		let end!: () => void;
		const call = { started, ended: new Promise<void>((resolve) => (end = resolve)) };
		this.#retried.add(call);
		return () => {
			this.#retried.delete(call);
			end();
		};
	}

	#start(request: Request): Attempts {
		return { state: new RetryState(request, this.#brokers.given.length), started: Date.now() };
	}

	#exchange(broker: string, request: Request): Exchange {
		return new Exchange(this.#config, broker, request);
	}

	/** A request with a timeout of its own, such as a heartbeat, must not be delayed. */
	#needsRefresh(broker: string, { timeout = Infinity }: Request): boolean {
		return timeout === Infinity && this.#brokers.beginRefresh(broker, Date.now());
	}

	/** Asks a broker for the addresses of the others. It throws only if a spare address does not respond. */
	async #refresh(broker: string, { signal }: Request): Promise<void> {
		const exchange = this.#exchange(broker, { path: '/v1/whoami', signal, timeout: refreshTimeout });
		try {
			await exchange.open();
			this.#brokers.learn((JSON.parse(await exchange.readAll()) as { http?: unknown }).http);
		} catch (error) {
			if (error instanceof QuireError && (error.again || error.code === 'canceled')) {
				this.#brokers.refreshFailed();
			}
			// fetch has no timeout for connecting, so the request itself would wait much longer.
			if (error instanceof QuireError && error.code === 'unavailable' && error.again && this.#brokers.isSpare(broker)) {
				throw withOutcome(error, false);
			}
		} finally {
			exchange.close();
		}
	}

	async #fetch(broker: string, route: Route | undefined, request: Request): Promise<Reply> {
		if (route && this.#router) {
			return this.#router.send(route, request);
		}
		if (this.#needsRefresh(broker, request)) {
			await this.#refresh(broker, request);
		}
		return this.#exchange(broker, request).complete(() => (this.#reached = true));
	}

	/** Handles a failed attempt: returns when it is time to retry, or throws the final error. */
	async #waitOrThrow(thrown: unknown, broker: string, request: Request, attempts: Attempts): Promise<void> {
		if (!(thrown instanceof QuireError)) {
			throw thrown;
		}
		const error = this.#brokers.soften(broker, thrown);
		if (!this.#brokers.isSpare(broker)) {
			attempts.lastGivenError = error;
		}
		const { state, started, lastGivenError = error } = attempts;
		const { retryTimeout, reconnectTimeout, onRetry } = this.#config;
		const limit = request.longRunning && this.#reached ? reconnectTimeout : retryTimeout;
		const deadline = started + (this.#reached ? (request.wait ?? 0) : 0) + Math.min(limit, request.timeout ?? Infinity);
		const pause = state.backoff(error, deadline - Date.now(), Math.random());
		throwIfCanceled(request, state);
		if (pause !== undefined || error.again) {
			this.#brokers.moveOn(broker);
		}
		if (pause === undefined) {
			// The program may never have heard of a spare address.
			throw state.outcome(error.code === 'unavailable' ? lastGivenError : error);
		}
		request.stopRetries?.throwIfAborted();
		onRetry?.(error);
		await sleep(pause, request.stopRetries ?? request.signal);
		request.stopRetries?.throwIfAborted();
		// After the machine was suspended, the broker may have forgotten the message ID, and a retry could write twice.
		if (request.write !== undefined && Date.now() > deadline + this.#config.requestTimeout) {
			throw state.outcome(error);
		}
	}

	#reportDuplicateWindow({ topic }: Request, reply: Reply): void {
		const seconds = reply.headers.get('Quire-Duplicate-Window');
		if (topic !== undefined && seconds !== null) {
			this.#config.onShortDuplicateWindow(topic, Number(seconds));
		}
	}
}

/** A canceled write throws a QuireError, because the caller needs its outcome. A read throws the signal's reason. */
function throwIfCanceled({ signal, write }: Request, state: RetryState): void {
	if (signal?.aborted && write !== undefined) {
		throw state.outcome(new QuireError('canceled', 'the write was canceled', '', false, false, undefined, { cause: signal.reason }));
	}
	signal?.throwIfAborted();
}

function parseReply<T>(reply: Reply, parse: (reply: Reply) => T): T {
	try {
		return parse(reply);
	} catch (error) {
		throw error instanceof QuireError ? error : malformedResponse();
	}
}

function noTurn(): QuireError {
	return new QuireError('unavailable', 'the request was not sent, because the broker has not responded to earlier ones', 'check `quire cluster status`', true);
}

function malformedResponse(): QuireError {
	const hint = "check that the address is a broker's HTTP port, and any proxy in front of it";
	return new QuireError('unavailable', 'the response is incomplete or does not come from a broker', hint, true, true);
}

/** Yields the events of one connection. It always ends by throwing, because an event stream has no regular end. */
async function* readEvents(exchange: Exchange): AsyncGenerator<ServerEvent> {
	const parser = new EventParser();
	for (;;) {
		const text = await exchange.read(eventKeepAliveInterval);
		if (text === undefined) {
			throw new QuireError('unavailable', 'the broker closed the event stream', '', true);
		}
		for (const event of parser.push(text)) {
			if (event.type === 'error') {
				throw problemError(JSON.parse(event.data) as Problem);
			}
			yield event;
		}
	}
}
