import { Exchange, type Transport } from './exchange.js';
import type { Reply, Request } from './request.js';
import { type Route, Routes } from './routes.js';
import { RouteWatch, tickInterval } from './routewatch.js';
import { repeat } from './time.js';

/** The configuration of direct routes. */
export interface Routing {
	given: string[];
	hasCredentials: boolean;
	/** A fetch that accepts only certificates from the cluster's own CA, if the client has its pin. */
	pinnedFetch: typeof fetch | undefined;
}

/** The time limit for checking a route. */
const checkTimeout = 3000;

/**
 * Router sends the requests of workers directly to their coordinators. It checks in the background which ones it can
 * reach, and interrupts the requests on a route that has stopped responding.
 */
export class Router {
	readonly #routes: Routes;
	readonly #given: string[];
	readonly #transport: Transport;
	readonly #pinned: Transport;
	readonly #watches = new Map<Route, RouteWatch<Exchange>>();

	constructor(transport: Transport, { given, hasCredentials, pinnedFetch }: Routing) {
		this.#routes = new Routes({ given, hasCredentials, pinned: pinnedFetch !== undefined });
		this.#given = given;
		this.#transport = transport;
		this.#pinned = { ...transport, fetch: pinnedFetch ?? transport.fetch };
	}

	/** Returns a usable route for a request, if there is one. */
	choose(request: Request): Route | undefined {
		const route = this.#routes.find(request.path);
		if (route === undefined || route.isUsable(performance.now())) {
			return route;
		}
		if (route.beginCheck(performance.now())) {
			void this.#check(route);
		}
		return undefined;
	}

	/** Makes one attempt at a request on a route. */
	async send(route: Route, request: Request): Promise<Reply> {
		const exchange = new Exchange(this.#transportOf(route), route.url, { ...request, headers: { ...request.headers, 'Quire-Node': route.node } });
		const watch = this.#watches.get(route) ?? this.#startWatch(route);
		watch.add(exchange, request);
		try {
			const reply = await exchange.complete();
			watch.responded('request');
			return reply;
		} finally {
			watch.remove(exchange);
		}
	}

	/** Records a successful response, which came by `route` if that is set. */
	learn(request: Request, broker: string, route: Route | undefined, reply: Reply): void {
		if (route?.isUsable(performance.now())) {
			route.confirm(performance.now());
		}
		this.#routes.learn(request.path, broker, reply.headers.get('Quire-Coordinator'), route !== undefined);
	}

	#transportOf(route: Route): Transport {
		return this.#given.includes(route.url) ? this.#transport : this.#pinned;
	}

	/** Watches a route until it fails or has no pending requests. */
	#startWatch(route: Route): RouteWatch<Exchange> {
		const watch = new RouteWatch<Exchange>();
		let previous = performance.now();
		const stop = repeat(tickInterval, async (signal) => {
			// A process that was stalled may not have read its responses yet.
			const stalled = performance.now() - previous > 2 * tickInterval;
			previous = performance.now();
			const action = stalled ? 'wait' : watch.tick();
			const { pending } = watch;
			if (action === 'fail' || pending.length === 0) {
				stop();
				this.#watches.delete(route);
				for (const exchange of pending) {
					exchange.abandon(`the coordinator at ${route.url} stopped responding`);
				}
			} else if (action === 'check' && (await this.#responds(route, signal))) {
				watch.responded('check');
			}
		});
		this.#watches.set(route, watch);
		return watch;
	}

	async #check(route: Route): Promise<void> {
		if (await this.#responds(route)) {
			route.confirm(performance.now());
		}
	}

	/** Returns whether a route's address leads to its node. */
	async #responds(route: Route, signal?: AbortSignal): Promise<boolean> {
		const exchange = new Exchange({ ...this.#transportOf(route), token: undefined, cluster: undefined }, route.url, { path: '/healthz', timeout: checkTimeout, signal });
		const reply = await exchange.complete().catch(() => undefined);
		return reply?.headers.get('Quire-Node') === route.node;
	}
}
