import { parseAddresses } from './addresses.js';
import { checkArgument, checkOptions, show } from './check.js';
import { ClusterPin } from './cluster.js';
import type { Config } from './connection.js';
import { invalidArgument, type QuireError } from './errors.js';
import { type Logger, warn } from './log.js';
import { fetchWithPin } from './pin.js';
import type { Token } from './token.js';
import type { Tracing } from './tracing.js';
import { inNode } from './version.js';

/** The options of a client. Times are in milliseconds. */
export interface Options {
	/** The NAME.TOKEN or the URL that `quire access create` prints, or a token from an identity provider. */
	token?: Token;
	/** The HTTP port of the hosts in a `quire://` URL. Default: 4680 or the URL's own ports, whichever responds. */
	httpPort?: number;
	/** How long a broker may be silent, before or during a response, until the attempt fails. Default: 20,000. */
	requestTimeout?: number;
	/** How long a single call is retried. Keep it below the `duplicate-window` of your topics. Default: 60,000. */
	retryTimeout?: number;
	/** How long live reads, groups, queue loops and watches try to reconnect after an outage. Default: no limit. */
	reconnectTimeout?: number;
	/** The default for both `retryTimeout` and `reconnectTimeout`. */
	patience?: number;
	/** Whether workers send their requests directly to the coordinator of their queue or group. Default: true in Node. */
	routing?: boolean;
	/** Called with the error of each failed attempt that will be retried. */
	onRetry?: (error: QuireError) => void;
	/**
	 * Called after a write if the topic had to drop message IDs early, with the number of seconds for which it still
	 * recognizes duplicates. Default: one warning for each topic.
	 */
	onShortDuplicateWindow?: (topic: string, seconds: number) => void;
	/** Receives the client's warnings, such as those for failed jobs. Default: `console`. */
	logger?: Logger;
	/** Adds trace context to appended records, and wraps the handlers of `Queue.process`. */
	tracing?: Tracing;
	/** Replaces the global fetch, for example to use a proxy or a client certificate. */
	fetch?: typeof fetch;
}

/** Validates the addresses and options, and applies the defaults. */
export function resolveOptions(addresses: string | string[], options: Options): Config {
	if (typeof addresses !== 'string') {
		checkArgument('addresses that are not one string', addresses, 'strings');
	}
	checkOptions(options, { onRetry: 'function', onShortDuplicateWindow: 'function', fetch: 'function', tracing: 'object', routing: 'boolean', logger: 'logger' });
	const logger = options.logger ?? console;
	const { patience, httpPort, requestTimeout = 20_000 } = options;
	const { retryTimeout = patience ?? 60_000, reconnectTimeout = patience ?? Infinity } = options;
	for (const [name, value] of Object.entries({ patience: patience ?? 0, retryTimeout, reconnectTimeout })) {
		if (!(value >= 0)) {
			throw invalidArgument(`${name} must be a number of milliseconds that is not negative, got ${show(value)}`);
		}
	}
	if (!(requestTimeout > 0)) {
		throw invalidArgument(`requestTimeout must be a positive number of milliseconds, got ${show(requestTimeout)}`);
	}
	if (httpPort !== undefined && (!Number.isInteger(httpPort) || httpPort < 1 || httpPort > 65_535)) {
		throw invalidArgument(`httpPort must be between 1 and 65535, got ${show(httpPort)}`);
	}
	const parsed = parseAddresses(addresses, options.token !== undefined, httpPort);
	const { token, pin } = parsed;
	const verifiesCertificates = options.fetch === undefined && runtimeVerifiesCertificates();
	const routing = {
		given: parsed.urls,
		hasCredentials: (options.token ?? token ?? options.fetch) !== undefined,
		pinnedFetch: pin !== undefined && verifiesCertificates ? fetchWithPin(pin, true) : undefined,
	};
	return {
		addresses: parsed,
		verifiesCertificates,
		// A page can rarely reach or trust the nodes' own addresses, and CORS does not allow the headers.
		routing: inNode && parsed.routing && options.routing !== false ? routing : undefined,
		cluster: inNode ? new ClusterPin(parsed.urls) : undefined,
		token: options.token ?? token,
		fetch: options.fetch ?? (pin === undefined ? undefined : fetchWithPin(pin)),
		tracing: options.tracing,
		logger,
		requestTimeout,
		retryTimeout,
		reconnectTimeout,
		onRetry: options.onRetry,
		onShortDuplicateWindow: options.onShortDuplicateWindow ?? warnOncePerTopic(logger),
	};
}

function runtimeVerifiesCertificates(): boolean {
	return (globalThis as { process?: { env?: Record<string, string | undefined> } }).process?.env?.NODE_TLS_REJECT_UNAUTHORIZED !== '0';
}

const maxWarnedTopics = 1000;

function warnOncePerTopic(logger: Logger): (topic: string, seconds: number) => void {
	const warned = new Set<string>();
	return (topic, seconds) => {
		if (warned.has(topic)) {
			return;
		}
		if (warned.size === maxWarnedTopics) {
			warned.clear();
		}
		warned.add(topic);
		warn(logger, `topic ${topic} recognizes duplicate writes for only ${seconds} s, because it had to drop message IDs early`);
	};
}
