import type { Line } from './ndjson.js';
import { QuireRecord } from './records.js';
import type { Transaction } from './transaction.js';

/** A record that a group delivered. */
export class GroupRecord extends QuireRecord {
	readonly #signal: AbortSignal;
	readonly #line: Line;
	readonly #tx: Transaction;

	constructor(line: Line, tx: Transaction, signal = new AbortController().signal) {
		super(line);
		this.#signal = signal;
		this.#line = line;
		this.#tx = tx;
	}

	/**
	 * Aborts when a heartbeat finds that the member was fenced. Another member may have the record by then. In `process`, it
	 * also aborts after `timeout` or `shutdownTimeout`.
	 */
	get signal(): AbortSignal {
		return this.#signal;
	}

	/** @internal Returns the same record with a branch of the transaction, for one call of a handler. */
	forHandler(canceled: AbortSignal): GroupRecord {
		return new GroupRecord(this.#line, this.#tx.branch(), canceled);
	}

	/** Collects effects that are committed with the record's batch, all or nothing. The batch's records share it. */
	get tx(): Transaction {
		return this.#tx;
	}
}
