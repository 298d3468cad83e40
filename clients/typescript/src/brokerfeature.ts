import { hasCode } from './errors.js';

/** After this many milliseconds, the brokers may have been upgraded. */
const recheckInterval = 60_000;

/** BrokerFeature is an optional part of a request, which older brokers reject as a whole. */
export class BrokerFeature {
	#missingAt = -Infinity;

	/** Sends a request with the feature, or without it if the broker lacks it. */
	async use<T>(withFeature: () => Promise<T>, without: () => Promise<T>): Promise<T> {
		if (performance.now() - this.#missingAt < recheckInterval) {
			return without();
		}
		try {
			return await withFeature();
		} catch (error) {
			if (!hasCode(error, 'invalid_argument', 'not_supported')) {
				throw error;
			}
		}
		const result = await without(); // If this fails too, the feature was not the cause.
		this.#missingAt = performance.now();
		return result;
	}
}
