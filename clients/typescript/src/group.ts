import { BatchLimit } from './batchlimit.js';
import { checkArgument, checkOptions } from './check.js';
import type { Connection } from './connection.js';
import { hasCode } from './errors.js';
import { type GroupProcessOptions, processRecord, type RecordHandler } from './groupprocess.js';
import { GroupRecord } from './grouprecord.js';
import { warn } from './log.js';
import { Member } from './member.js';
import { type Gap, type QuireRecord, reportGap } from './records.js';
import type { CallOptions } from './request.js';
import { anchorStart } from './start.js';
import { milliseconds } from './time.js';
import { Transaction } from './transaction.js';
import { Worker } from './worker.js';
import { defaultWorkerName } from './workername.js';

/** How a member takes part in a group. */
export interface GroupOptions {
	/** The name under which the console and `quire group describe` list the member. Default: the host name and the process ID. */
	member?: string;
	/** Where the group starts if it does not exist yet: `start`, `end`, a time or a cursor. Default: `start`. */
	from?: string | Date;
	/** The maximum number of records in a batch, which is also the most that a crash delivers again. Default: 100. */
	max?: number;
	/** How long the group waits for a silent member before it reassigns the member's keys. Default: `30s`. */
	session?: string;
	/** Ends the loop, which throws the signal's reason, or makes `process` return. */
	signal?: AbortSignal;
	/** Called when records were deleted before they were read. Default: a warning in the log. */
	onGap?: (gap: Gap) => void;
	/**
	 * Called when the group has reassigned this member's keys, with the records that the loop received but could not
	 * commit. They may be delivered again, to any member. The loop rejoins after the callback returns, and ends if it
	 * throws. It is also called when a batch is delivered again because its transaction failed. Default: a warning in the log if there are such records.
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
	readonly #topic: string;
	readonly #options: GroupOptions;

	constructor(connection: Connection, path: string, options: GroupOptions, topic = '') {
		checkOptions(options, {
			member: 'string', from: 'position', max: 'count', session: 'duration', signal: 'signal', onGap: 'function', onFenced: 'function',
		});
		this.#connection = connection;
		this.#path = path;
		this.#topic = topic;
		this.#options = options;
	}

	async *[Symbol.asyncIterator](): AsyncGenerator<GroupRecord> {
		const { signal } = this.#options;
		const worker = new Worker(this.#connection, signal ? { signal } : {});
		try {
			yield* this.#records(worker, signal);
		} finally {
			worker.close();
		}
	}

	/**
	 * Joins the group and runs a handler on one record at a time, until the signal aborts. If the handler throws or times out
	 * and `onError` is not set, the member leaves without committing its batch, and the promise rejects with that error. After
	 * a failure that is not the record's fault, such as a quota, the member keeps its batch and tries again.
	 */
	async process(handler: RecordHandler, options: GroupProcessOptions = {}): Promise<void> {
		checkArgument('the handler', handler, 'function');
		checkOptions(options, { onError: 'function' });
		const signal = options.signal ?? this.#options.signal;
		const { tracing } = this.#connection;
		const traced: RecordHandler = tracing === undefined ? handler : (record) => tracing.process(this.#topic, record, () => handler(record));
		const worker = new Worker(this.#connection, signal ? { ...options, signal } : options);
		try {
			for await (const record of this.#records(worker, signal)) {
				worker.checkAbandoned();
				if (!(await processRecord(worker, record, traced, options))) {
					break;
				}
			}
		} catch (error) {
			if (!signal?.aborted || (error !== signal.reason && !worker.lastRequests.aborted)) {
				throw error;
			}
		} finally {
			worker.close();
		}
	}

	/** Returns the group's members and its lag. */
	async describe({ signal }: CallOptions = {}): Promise<GroupInfo> {
		return this.#connection.call({ path: this.#path, signal }, (reply) => JSON.parse(reply.text) as GroupInfo);
	}

	/** Moves the group to `start`, `end`, a time or a cursor. */
	async reset(to: string | Date, { signal }: CallOptions = {}): Promise<void> {
		checkArgument('the position', to, 'position');
		await this.#connection.send({ method: 'POST', path: `${this.#path}/reset`, body: JSON.stringify({ to }), write: 'once', signal });
	}

	/** Deletes the group and its position. */
	async delete({ signal }: CallOptions = {}): Promise<void> {
		await this.#connection.send({ method: 'DELETE', path: this.#path, write: 'once', signal });
	}

	/** Yields the records of one membership after another. */
	async *#records(worker: Worker, signal: AbortSignal | undefined): AsyncGenerator<GroupRecord> {
		const { member, from, max, session } = this.#options;
		const config = {
			name: member ?? defaultWorkerName(),
			start: from ? anchorStart(from) : () => undefined,
			limit: new BatchLimit(max ?? 100),
			session: milliseconds('session', session ?? '30s'),
			signal,
			worker,
		};
		for (;;) {
			yield* this.#consume(new Member(this.#connection, this.#path, config), worker, signal);
		}
	}

	/** Yields records until the member is fenced or the loop ends, and then leaves the group. */
	async *#consume(member: Member, worker: Worker, signal: AbortSignal | undefined): AsyncGenerator<GroupRecord> {
		const { onGap, onFenced } = this.#options;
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
						reportGap(line, onGap, worker.logger);
					} else if (line.type === 'record') {
						const record = new GroupRecord(line, tx, member.lost);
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
				await (onFenced ?? warnFenced.bind(undefined, worker))(uncommitted);
			}
		}
	}
}

function warnFenced({ logger }: Worker, uncommitted: QuireRecord[]): void {
	if (uncommitted.length > 0) {
		warn(logger, `the group reassigned this member's keys, or its transaction failed; ${uncommitted.length} uncommitted records may be delivered again`);
	}
}
