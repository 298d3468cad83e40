import { Exchange, type Transport } from './exchange.js';
import type { Reply, Request } from './request.js';
import { type Route, Routes } from './routes.js';

/** The configuration of direct routes. */
export interface Routing {
	given: string[];
	hasCredentials: boolean;
	/** A fetch that accepts only certificates from the cluster's own CA, if the client has its pin. */
	pinnedFetch: typeof fetch | undefined;
}

/** The time limit for checking a route. */
const checkTimeout = 3000;

/** Router sends the requests of workers directly to their coordinators. It checks in the background which ones it can reach. */
export class Router {
	readonly #routes: Routes;
	readonly #given: string[];
	readonly #transport: Transport;
	readonly #pinned: Transport;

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

	/** Returns an attempt at a request on a route. */
	exchange(route: Route, request: Request): Exchange {
		return new Exchange(this.#transportOf(route), route.url, { ...request, headers: { ...request.headers, 'Quire-Node': route.node } });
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

	async #check(route: Route): Promise<void> {
		const exchange = new Exchange({ ...this.#transportOf(route), token: undefined }, route.url, { path: '/healthz', timeout: checkTimeout });
		try {
			const { headers } = await exchange.open();
			await exchange.readAll();
			if (headers.get('Quire-Node') === route.node) {
				route.confirm(performance.now());
			}
		} catch {
			// The client does without the route.
		} finally {
			exchange.close();
		}
	}
}
