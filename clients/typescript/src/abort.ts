const callbacksBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls a function when a signal aborts, or at once if it already has, and returns a function that unsubscribes.
 *
 * All callbacks of a signal share one listener. Programs often pass a single shutdown signal to many calls, and Node
 * warns of a leak when a signal has more than ten listeners.
 */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
	if (signal?.aborted) {
		callback();
	}
	const callbacks = signal && !signal.aborted ? callbacksOf(signal).add(callback) : undefined;
	return () => callbacks?.delete(callback);
}

function callbacksOf(signal: AbortSignal): Set<() => void> {
	const existing = callbacksBySignal.get(signal);
	if (existing) {
		return existing;
	}
	const callbacks = new Set<() => void>();
	callbacksBySignal.set(signal, callbacks);
	signal.addEventListener('abort', () => {
		for (const callback of callbacks) {
			callback();
		}
	});
	return callbacks;
}
