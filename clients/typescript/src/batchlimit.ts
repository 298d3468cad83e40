import { hasCode } from './errors.js';

/** A smaller limit doubles in about 70 commits. It grows slowly because each rejected batch makes the member join again. */
const growth = 1.01;

/** The number of records that a group loop asks for. It is below `max` after a batch did not fit in one transaction. */
export class BatchLimit {
	readonly #max: number;
	#limit: number;

	constructor(max: number) {
		this.#max = this.#limit = max;
	}

	get records(): number {
		return this.#limit < this.#max ? Math.floor(this.#limit) : this.#max;
	}

	/** Lowers the limit if a batch of fewer records can avoid the error, and reports whether it did. */
	shrink(error: unknown, records: number): boolean {
		if (records < 2 || !hasCode(error, 'batch_too_large', 'not_atomic')) {
			return false;
		}
		// `not_atomic` means that several records had a condition.
		this.#limit = error.code === 'not_atomic' ? 1 : Math.floor(records / 2);
		return true;
	}

	/** Raises the limit after a commit. */
	grow(): void {
		this.#limit = Math.min(this.#limit * growth, this.#max);
	}
}
