import { type Addresses, advertisedURLs } from './addresses.js';
import { QuireError } from './errors.js';

/** The cluster's addresses are fetched again after this many milliseconds, and after each move to another broker. */
const refreshInterval = 300_000;

/**
 * Brokers chooses the broker for the next request, from the addresses that the program gave and from spare ones: other
 * ports of their hosts, and the cluster's other nodes. A spare address may be unreachable from here, for example behind a
 * load balancer or a port mapping. So only one of them is tried after each round of the given addresses.
 */
export class Brokers {
	readonly given: string[];
	current: string;
	readonly #addresses: Addresses;
	readonly #verified: boolean;
	#spares: string[];
	#refreshed = -Infinity;

	constructor(addresses: Addresses, verifiesCertificates: boolean) {
		this.given = addresses.urls;
		this.current = this.given[0] ?? '';
		this.#addresses = addresses;
		this.#verified = verifiesCertificates;
		this.#spares = [...addresses.spares];
	}

	isSpare(url: string): boolean {
		return !this.given.includes(url);
	}

	/** Chooses another broker. Concurrent requests that fail on the same one move on once, not once each. */
	moveOn(failed: string): void {
		if (failed !== this.current) {
			return;
		}
		const spare = failed === this.given.at(-1) ? this.#spares.shift() : undefined;
		if (spare !== undefined) {
			this.#spares.push(spare);
		}
		this.current = spare ?? this.given[(this.given.indexOf(failed) + 1) % this.given.length] ?? '';
		if (this.current !== failed) {
			this.#refreshed = -Infinity;
		}
	}

	/** Makes an error transient if it only shows that an address that the program did not choose is of no use. */
	soften(url: string, error: QuireError): QuireError {
		const stranger = error.code === 'untrusted' && this.isSpare(url);
		// The native port of an older broker responds with a plain error page.
		const noAPI = error.code === 'unavailable' && !error.again && (this.isSpare(url) || this.#addresses.native.includes(url));
		return stranger || noAPI ? new QuireError('unavailable', `${url} does not serve this cluster's HTTP API`, error.hint, true, error.unknown) : error;
	}

	/**
	 * Returns whether to ask this broker for the addresses of the others. The token will be sent to them, so they are
	 * accepted only from a broker whose certificate was verified.
	 */
	beginRefresh(url: string, now: number): boolean {
		const trusted = this.#verified && (this.#addresses.ofCredentials.includes(url) || this.isSpare(url));
		if (!trusted || now - this.#refreshed < refreshInterval) {
			return false;
		}
		this.#refreshed = now;
		return true;
	}

	refreshFailed(): void {
		this.#refreshed = -Infinity;
	}

	/** Replaces the spares with the HTTP addresses that a broker listed, of which its own is the first. */
	learn(advertised: unknown): void {
		const urls = advertisedURLs(advertised);
		this.#spares = [...new Set([...urls.slice(1), ...this.#addresses.native, ...urls.slice(0, 1)])].filter((url) => this.isSpare(url));
	}
}
