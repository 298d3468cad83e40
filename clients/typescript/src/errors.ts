/** What a broker says of a request that it refuses. */
interface Problem {
	code?: string;
	detail?: string;
	title?: string;
	hint?: string;
	again?: boolean;
	outcome?: string;
	line?: number;
	records?: number;
}

/** A refusal of a broker, or that none has answered. docs/errors.md lists the codes. */
export class QuireError extends Error {
	override readonly name = 'QuireError';
	/** With the code quota: after how many milliseconds to try again; 0 if waiting does not help. */
	retryAfter = 0;

	constructor(
		/** One of the table of codes, such as topic_not_found. */
		readonly code: string,
		message: string,
		/** What to do about it. */
		readonly hint = '',
		/** The same request may succeed later. */
		readonly again = false,
		/** A write may have been applied all the same. */
		readonly unknown = false,
		/** Of an upload: how many records are there. */
		readonly records?: number,
		options?: ErrorOptions,
	) {
		super(hint === '' ? `${message} (${code})` : `${message} (${code}): ${hint}`, options);
	}

	/** Reads the refusal of a response. */
	static async of(response: Response): Promise<QuireError> {
		let problem: Problem = {};
		try {
			problem = (await response.json()) as Problem;
		} catch {
			// What is between here and the broker may answer as well, with anything.
		}
		const error = new QuireError(
			problem.code ?? 'unavailable', problem.detail ?? problem.title ?? `the answer is ${response.status}`, problem.hint,
			problem.again ?? response.status >= 500, problem.outcome === 'unknown', problem.records,
		);
		if (error.code === 'quota') {
			error.retryAfter = 1000 * (Number(response.headers.get('Retry-After')) || 0);
		}
		return error;
	}
}
