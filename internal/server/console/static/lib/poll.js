// Hooks that load data and keep it current.
import { ApiError, events } from './api.js';
import { useEffect, useRef, useState } from './view.js';

/**
 * The state of a poll. `data` is the last successful result, received at the time `at`. It is `stale` if a later
 * request has failed or is overdue.
 * @template T
 * @typedef {{data?: T, error?: ApiError, at?: number, stale?: boolean}} Polled
 */

/** How long a response may be overdue before the previous one counts as stale. */
const staleDelay = 3000;

/** The longest wait after a failed request, so that a page recovers soon after its broker does. */
const retryDelay = 3000;

/** @param {unknown} error */
export const asApiError = (error) => (error instanceof ApiError ? error : new ApiError(0, { detail: String(error) }));

/**
 * Calls `load` now, after each action of the user, and every `interval` milliseconds unless that is 0. Requests never
 * overlap, and a hidden tab sends none. A change of `identity` discards the data, since it describes something else.
 * @template T
 * @param {(signal: AbortSignal) => Promise<T>} load
 * @param {unknown[]} identity
 * @returns {Polled<T>}
 */
export function usePoll(load, identity, interval = 2000) {
	const key = JSON.stringify(identity);
	const [state, setState] = useState(/** @type {Polled<T> & {key?: string}} */ ({}));
	const latest = useRef(load);
	latest.current = load;
	useEffect(() => {
		let request = new AbortController();
		let next = 0;
		let overdue = 0;
		const update = (/** @type {Polled<T>} */ changes) => setState((s) => ({ ...(s.key === key && s), ...changes, key }));
		const markStaleAfter = (/** @type {number} */ delay) => {
			clearTimeout(overdue);
			if (interval > 0) overdue = setTimeout(() => update({ stale: true }), delay);
		};
		async function run() {
			clearTimeout(next);
			request.abort();
			if (document.hidden) return;
			const { signal } = (request = new AbortController());
			const result = await latest.current(signal).then(
				(data) => ({ data, error: undefined, at: Date.now(), stale: false }),
				(error) => ({ error: asApiError(error), stale: true }),
			);
			if (signal.aborted) return;
			update(result);
			markStaleAfter(interval + staleDelay);
			if (interval > 0) next = setTimeout(run, result.error ? Math.min(interval, retryDelay) : interval);
		}
		markStaleAfter(staleDelay);
		run();
		events.addEventListener('changed', run);
		document.addEventListener('visibilitychange', run);
		return () => {
			request.abort();
			clearTimeout(next);
			clearTimeout(overdue);
			events.removeEventListener('changed', run);
			document.removeEventListener('visibilitychange', run);
		};
	}, [key, interval]);
	return state.key === key ? state : {};
}

/** Returns `value` once it has not changed for a moment. @template T @param {T} value */
export function useDebounced(value) {
	const [settled, setSettled] = useState(value);
	useEffect(() => {
		const timer = setTimeout(() => setSettled(value), 250);
		return () => clearTimeout(timer);
	}, [value]);
	return settled;
}

/**
 * `joined` is set if the time since the previous sample is known, however long it is.
 * @typedef {{time: number, values: number[], joined?: boolean, estimated?: boolean}} Sample
 */

/** The time that charts of sampled figures cover, in milliseconds. */
const historyLength = 300_000;

/**
 * Collects one sample for each result of a poll. `measure` returns null if a result has no usable figures.
 * @template T
 * @param {Polled<T>} polled
 * @param {(data: T) => number[] | null} measure
 */
export function useSamples({ data, at }, measure) {
	const history = useRef({ at: 0, samples: /** @type {Sample[]} */ ([]) }).current;
	if (data && at && at !== history.at) {
		const values = measure(data);
		history.at = at;
		if (values) history.samples = [...history.samples.filter((s) => s.time > at - historyLength), { time: at, values }];
	}
	return history.samples;
}
