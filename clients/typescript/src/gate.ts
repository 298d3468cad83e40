import { onAbort } from './abort.js';
import { maxTimerDelay } from './time.js';

/** Gate limits the requests that are in flight. It admits callers in the order of their arrival. */
export class Gate {
	#free: number;
	readonly #waiting = new Set<() => void>();

	constructor(limit: number) {
		this.#free = limit;
	}

	/** Waits for a turn, which the caller must end with leave. It returns false if the timeout passes or the signal aborts first. */
	async enter(timeout: number, signal: AbortSignal | undefined): Promise<boolean> {
		if (this.#free > 0) {
			this.#free--;
			return true;
		}
		let decide!: (admitted: boolean) => void;
		const decided = new Promise<boolean>((resolve) => (decide = resolve));
		const admit = () => {
			this.#waiting.delete(admit);
			decide(true);
		};
		const giveUp = () => {
			this.#waiting.delete(admit);
			decide(false);
		};
		this.#waiting.add(admit);
		const timer = setTimeout(giveUp, Math.min(timeout, maxTimerDelay));
		const unsubscribe = onAbort(signal, giveUp);
		const admitted = await decided;
		clearTimeout(timer);
		unsubscribe();
		return admitted;
	}

	leave(): void {
		const [admit] = this.#waiting;
		if (admit) {
			admit();
		} else {
			this.#free++;
		}
	}
}
