import { BatchLimit } from './batchlimit.js';
import type { Connection } from './connection.js';
import { hasCode } from './errors.js';
import { Member } from './member.js';
import type { Line } from './ndjson.js';
import { type Gap, QuireRecord, reportGap } from './records.js';
import type { CallOptions } from './request.js';
import { anchorStart } from './start.js';
import { milliseconds } from './time.js';
import { Transaction } from './transaction.js';

/** A record that a group delivered. */
export class GroupRecord extends QuireRecord {
	readonly #tx: Transaction;

	constructor(line: Line, tx: Transaction) {
		super(line);
		this.#tx = tx;
	}

	/** Collects effects that are committed with the record's batch, all or nothing. The batch's records share it. */
	get tx(): Transaction {
		return this.#tx;
	}
}

/** How a member takes part in a group. */
export interface GroupOptions {
	/** The member's name in `quire group describe`. */
	member?: string;
	/** Where the group starts if it does not exist yet: `start`, `end`, a time or a cursor. Default: `start`. */
	from?: string | Date;
	/** The maximum number of records in a batch, which is also the most that a crash delivers again. Default: 100. */
	max?: number;
	/** How long the group waits for a silent member before it reassigns the member's keys. Default: `30s`. */
	session?: string;
	/** Ends the loop, which throws the signal's reason. */
	signal?: AbortSignal;
	/** Called when records were deleted before they were read. Default: a warning on the console. */
	onGap?: (gap: Gap) => void;
	/**
	 * Called when the group has reassigned this member's keys, with the records that the loop received but could not
	 * commit. They may be delivered again, to any member. The loop rejoins after the callback returns, and ends if it
	 * throws. It is also called when a batch is delivered again because its transaction failed. Default: a warning on the console if there are such records.
	 */
	onFenced?: (uncommitted: QuireRecord[]) => unknown;
}

/** How far a group or a member is behind the end of the topic. */
export interface Lag {
	lag_records: number;
	lag_seconds: number;
}

/** The state of a group. */
export interface GroupInfo extends Lag {
	cursor: string;
	members: (Lag & { member: string; parts: number })[];
}

/**
 * A consumer group. Each `for await (const record of group)` loop is one member. A batch is committed when the loop asks
 * for the record after it. When the loop ends, the member leaves and its unfinished batch goes to the other members.
 */
export class Group implements AsyncIterable<GroupRecord> {
	readonly #connection: Connection;
	readonly #path: string;
	readonly #options: GroupOptions;

	constructor(connection: Connection, path: string, options: GroupOptions) {
		this.#connection = connection;
		this.#path = path;
		this.#options = options;
	}

	async *[Symbol.asyncIterator](): AsyncGenerator<GroupRecord> {
		const { member: name, from, max = 100, session = '30s', signal } = this.#options;
		const start = from === undefined ? () => undefined : anchorStart(from);
		const config = { name, start, limit: new BatchLimit(max), session: milliseconds('session', session), signal };
		for (;;) {
			yield* this.#consume(new Member(this.#connection, this.#path, config));
		}
	}

	/** Returns the group's members and its lag. */
	async describe({ signal }: CallOptions = {}): Promise<GroupInfo> {
		return this.#connection.call({ path: this.#path, signal }, (reply) => JSON.parse(reply.text) as GroupInfo);
	}

	/** Moves the group to `start`, `end`, a time or a cursor. */
	async reset(to: string | Date, { signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'POST', path: `${this.#path}/reset`, body: JSON.stringify({ to }), write: 'once', signal });
	}

	/** Deletes the group and its position. */
	async delete({ signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'DELETE', path: this.#path, write: 'once', signal });
	}

	/** Yields records until the member is fenced or the loop ends, and then leaves the group. */
	async *#consume(member: Member): AsyncGenerator<GroupRecord> {
		const { signal, onGap, onFenced } = this.#options;
		let uncommitted: QuireRecord[] = [];
		let batchFinished = true;
		let stopHeartbeats: (() => void) | undefined;
		try {
			for (;;) {
				const lines = await member.next();
				[uncommitted, batchFinished, stopHeartbeats] = [[], false, member.startHeartbeats()];
				const tx = new Transaction(this.#connection.tracing);
				for (const line of lines) {
					signal?.throwIfAborted();
					if (member.fenced) {
						return;
					} else if (line.type === 'gap') {
						reportGap(line, onGap);
					} else if (line.type === 'record') {
						const record = new GroupRecord(line, tx);
						uncommitted.push(record);
						yield record;
					}
				}
				tx.end();
				if (tx.size > 0) {
					await member.commit(tx, uncommitted.length);
					if (member.fenced) {
						return;
					}
					uncommitted = [];
				}
				batchFinished = true;
				stopHeartbeats();
			}
		} catch (error) {
			if (!hasCode(error, 'member_fenced')) {
				throw error;
			}
			member.fenced = true;
		} finally {
			stopHeartbeats?.();
			await member.leave(batchFinished && !member.fenced);
			if (member.fenced) {
				await (onFenced ?? warnFenced)(uncommitted);
			}
		}
	}
}

function warnFenced(uncommitted: QuireRecord[]): void {
	if (uncommitted.length > 0) {
		console.warn(`quire: the group reassigned this member's keys, or its transaction failed; ${uncommitted.length} uncommitted records may be delivered again`);
	}
}
