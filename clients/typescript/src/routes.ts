import { advertisedURLs } from './addresses.js';

/** The requests of workers. The match starts with the path of the queue or group. */
const routedPath = /^(.+\/(?:queues|groups)\/[^/]+)\/(?:claim|settle|commit|next|heartbeat|leave)(?:\?|$)/;
const coordinatorHeader = /^([\w-]{1,64})@(\S{1,259})$/;
const maxSubjects = 1024;
const maxNodes = 64;

/** A route is checked again after this many milliseconds without a response, which is longer than a long poll. */
const idleTime = 60_000;

/** The time between two checks of a node. It doubles while the checks or the requests fail. */
const minPause = 3000;
const maxPause = 60_000;

/** Decides which addresses may receive a client's requests. */
export interface RoutePolicy {
	/** The addresses that the program gave. */
	given: string[];
	/** Whether requests may carry credentials, including any that a replaced fetch adds. */
	hasCredentials: boolean;
	/** Whether routes can be restricted to certificates from the cluster's own CA. */
	pinned: boolean;
}

/** Route is a node's address, and what is known about whether it works. */
export class Route {
	readonly node: string;
	readonly url: string;
	#usableUntil = -Infinity;
	#checkAt = -Infinity;
	#pause = 0;

	constructor(node: string, url: string) {
		this.node = node;
		this.url = url;
	}

	isUsable(now: number): boolean {
		return now < this.#usableUntil;
	}

	/** Returns whether to check a route that is not usable. */
	beginCheck(now: number): boolean {
		if (now < this.#checkAt) {
			return false;
		}
		this.#pause = now - this.#checkAt < maxPause ? Math.min(2 * this.#pause, maxPause) : minPause;
		this.#checkAt = now + this.#pause;
		return true;
	}

	/** Records that the named node has responded. */
	confirm(now: number): void {
		this.#usableUntil = now + idleTime;
	}

	fail(): void {
		this.#usableUntil = -Infinity;
	}
}

/**
 * Routes holds the coordinators of queues and groups that brokers have named. It has no clock and does no I/O.
 *
 * A route only saves a broker from forwarding, so no request waits for one. It is used once a check without credentials
 * has shown that its address leads to the named node.
 */
export class Routes {
	readonly #policy: RoutePolicy;
	readonly #subjects = new Map<string, Route>();
	readonly #nodes = new Map<string, Route>();

	constructor(policy: RoutePolicy) {
		this.#policy = policy;
	}

	/** Returns the route for a request, whether or not it is usable. */
	find(path: string): Route | undefined {
		return this.#subjects.size === 0 ? undefined : this.#subjects.get(routedPath.exec(path)?.[1] ?? '');
	}

	/** Records the header Quire-Coordinator of a response. `routed` is true if the request used a route. */
	learn(path: string, broker: string, coordinator: string | null, routed: boolean): void {
		const subject = routedPath.exec(path)?.[1];
		if (subject === undefined || (routed && coordinator === 'local')) {
			return;
		}
		const [, node, address] = coordinatorHeader.exec(coordinator ?? '') ?? [];
		const url = this.#urlOf(address, broker);
		if (node === undefined || url === undefined) {
			this.#subjects.delete(subject);
			return;
		}
		if (this.#subjects.size >= maxSubjects || this.#nodes.size > maxNodes) {
			this.#subjects.clear();
			this.#nodes.clear();
		}
		const key = `${node}@${url}`;
		const route = this.#nodes.get(key) ?? new Route(node, url);
		this.#nodes.set(key, route);
		this.#subjects.set(subject, route);
	}

	/**
	 * Returns the base URL for an advertised address, or undefined if it must not receive the client's credentials. A
	 * certificate for the advertised name would not show that the server belongs to the program's cluster.
	 */
	#urlOf(address: string | undefined, broker: string): string | undefined {
		const { given, hasCredentials, pinned } = this.#policy;
		const [secure] = advertisedURLs([address]);
		const url = broker.startsWith('https:') ? secure : secure?.replace('https', 'http');
		return url !== undefined && (given.includes(url) || !hasCredentials || (pinned && url === secure)) ? url : undefined;
	}
}
