import { onAbort } from './abort.js';
import { checkArgument } from './check.js';
import { invalidArgument } from './errors.js';

const unitMilliseconds: Record<string, number> = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Timers fire at once if their delay does not fit into 32 bits. */
export const maxTimerDelay = 2 ** 31 - 1;

/** Returns the milliseconds of a duration such as `90s` or `1d12h`, or undefined if the text is not a duration. */
export function parseDuration(text: string): number | undefined {
	let total = 0;
	const rest = text.replace(/(\d+\.?\d*|\.\d+)([nuµm]?s|[mhd])/gy, (_, amount: string, unit: string) => {
		total += Number(amount) * (unitMilliseconds[unit] ?? 0);
		return '';
	});
	return text !== '' && rest === '' ? Math.round(total) : undefined;
}

/** Returns the milliseconds of a duration option, or throws if it is invalid. */
export function milliseconds(option: string, text: string): number {
	checkArgument(option, text, 'duration');
	const duration = ['0', 0].includes(text) ? 0 : parseDuration(text);
	if (duration === undefined) {
		throw invalidArgument(`${option} must be a duration such as 500ms, 30s or 7d, got ${JSON.stringify(text)}`);
	}
	return duration;
}

/** Formats whole milliseconds as Go does, such as `200ms` or `1m30s`, so that all clients report a duration in the same words. */
export function formatDuration(ms: number): string {
	if (ms < 1000) {
		return `${ms}ms`;
	}
	const [hours, minutes, seconds] = [Math.floor(ms / 3_600_000), Math.floor(ms / 60_000) % 60, (ms % 60_000) / 1000];
	return `${hours > 0 ? `${hours}h` : ''}${ms >= 60_000 ? `${minutes}m` : ''}${seconds}s`;
}

/** Waits for a number of milliseconds. It returns early, without an error, when the signal aborts. */
export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
	let wake!: () => void;
	const woken = new Promise<void>((resolve) => (wake = resolve));
	const timer = setTimeout(wake, Math.min(ms, maxTimerDelay));
	const unsubscribe = onAbort(signal, wake);
	await woken;
	clearTimeout(timer);
	unsubscribe();
}

/**
 * Starts a task at a fixed interval until the returned function is called, which also aborts the task's signal. The task
 * must not reject. The timer does not keep a Node process alive.
 */
export function repeat(interval: number, task: (signal: AbortSignal) => Promise<void>): () => void {
	const stopped = new AbortController();
	const timer = setInterval(() => void task(stopped.signal), Math.min(interval, maxTimerDelay));
	(timer as { unref?: () => void }).unref?.();
	return () => {
		clearInterval(timer);
		stopped.abort();
	};
}

/**
 * Keeps a Node process alive until a promise settles. A handler may wait only for its record's signal, which a timer of
 * `repeat` aborts. Those timers must not do this themselves, or an abandoned iterator would keep its program from ending.
 */
export async function keepAliveUntil<T>(promise: Promise<T>): Promise<T> {
	const timer = setInterval(() => undefined, maxTimerDelay);
	try {
		return await promise;
	} finally {
		clearInterval(timer);
	}
}
