import { describeError, QuireError, RejectError } from './errors.js';

/** Receives the client's warnings. `console`, pino and winston all fit. */
export interface Logger {
	/** The message is one line without control characters. */
	warn(message: string): unknown;
}

/** The part of a job that a warning names. */
interface Attempt {
	id: string;
	attempt: number;
}

const maxMessageLength = 2048;

/** A worker logs one wait and this many lost leases in each interval. */
const maxLostLeases = 10;
const logInterval = 30_000;

/** Logs a warning. Control characters are escaped, so that an error's text can neither forge a line nor drive a terminal. */
export function warn(logger: Logger, message: string): void {
	const text = message.length > maxMessageLength ? `${message.slice(0, maxMessageLength)}…` : message;
	logger.warn(`quire: ${text.replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, escapeCharacter)}`);
}

function escapeCharacter(character: string): string {
	return character === '\n' ? '\\n' : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** WorkerLog writes the warnings of one worker, and limits those that an outage would repeat. */
export class WorkerLog {
	readonly #logger: Logger;
	readonly #name: string;
	readonly #admitWait = limiter(1);
	readonly #admitLostLease = limiter(maxLostLeases);

	constructor(logger: Logger, name: string) {
		this.#name = name;
		this.#logger = logger;
	}

	/** Logs that a job failed or could not be settled. */
	failed(error: unknown, { id, attempt }: Attempt): void {
		warn(this.#logger, `attempt ${attempt} of job ${id} failed: ${describeError(error)}${origin(error)}`);
	}

	waiting(error: unknown, jobId?: string): void {
		if (this.#admitWait()) {
			warn(this.#logger, `${this.#name} is waiting and will try ${jobId ? `job ${jobId} ` : ''}again: ${describeError(error)}`);
		}
	}

	lostLease({ id, attempt }: Attempt): void {
		if (this.#admitLostLease()) {
			warn(this.#logger, `attempt ${attempt} of job ${id} lost its lease: it was canceled, or another worker may get it`);
		}
	}
}

/** Returns a function that returns true at most `limit` times in each interval. */
function limiter(limit: number): () => boolean {
	let [count, since] = [0, -Infinity];
	return () => {
		if (performance.now() - since >= logInterval) {
			[count, since] = [0, performance.now()];
		}
		return ++count <= limit;
	};
}

/** Returns the place in the program that created an unexpected error, or ''. */
function origin(error: unknown): string {
	if (!(error instanceof Error) || error instanceof QuireError || error instanceof RejectError) {
		return '';
	}
	const frame = /^ +(at .+)$/m.exec(String(error.stack))?.[1];
	return frame === undefined ? '' : ` [${frame}]`;
}
