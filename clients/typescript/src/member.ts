import type { BatchLimit } from './batchlimit.js';
import type { Connection } from './connection.js';
import { hasCode, QuireError } from './errors.js';
import { type Line, parseRecordPage, required } from './ndjson.js';
import { pollWait, type Request } from './request.js';
import { repeat } from './time.js';
import { sendCommit, type Transaction } from './transaction.js';
import { isWaitError, type Worker } from './worker.js';
import { randomId } from './write.js';

/** The settings of a membership. */
export interface MemberConfig {
	name: string;
	/** Returns where the group starts if it does not exist yet. */
	start: () => string | undefined;
	/** Outlives the membership, so that the next one asks for a batch that fits. */
	limit: BatchLimit;
	/** In milliseconds. */
	session: number;
	signal: AbortSignal | undefined;
	worker: Worker;
}

/** Leaving only saves the other members the wait for the session to expire, so it does not delay shutdown for long. */
const leaveTimeout = 5000;

const heartbeatsPerSession = 3;

/** Member is one membership in a group, from joining until it leaves or is fenced. */
export class Member {
	/** Whether the group has reassigned this member's keys. */
	fenced = false;
	readonly #lost = new AbortController();
	readonly #connection: Connection;
	readonly #path: string;
	readonly #config: MemberConfig;
	/** The broker's token for the current batch. Sending it as `done` commits that batch. */
	#token: string | undefined;
	#committedToken: string | undefined;

	constructor(connection: Connection, path: string, config: MemberConfig) {
		this.#connection = connection;
		this.#path = path;
		this.#config = config;
	}

	/** Aborts when a heartbeat finds that the member was fenced. */
	get lost(): AbortSignal {
		return this.#lost.signal;
	}

	/** Commits the current batch and returns the next one. The first call joins the group. */
	async next(): Promise<Line[]> {
		const page = await this.#connection.call(this.#token === undefined ? this.#joinRequest() : this.#pollRequest(), parseRecordPage);
		this.#committedToken = this.#token;
		this.#token = page.cursor;
		return page.lines;
	}

	/**
	 * Commits the current batch of `records` records with a transaction's effects, and waits through failures that are not
	 * their fault. If they can succeed when they are delivered again, a failure only sets `fenced`. After any failure,
	 * the caller must leave without committing.
	 */
	async commit(tx: Transaction, records: number): Promise<void> {
		const { limit, worker } = this.#config;
		try {
			// A mixed member commits batches without effects through `next`, which saves a request and works with older brokers.
			const body = { done: this.#token, mixed: true, effects: tx };
			const request = { path: `${this.#path}/commit`, signal: worker.lastRequests, callerWaits: true };
			const { cursor } = await worker.persist(() => sendCommit(this.#connection, request, body), this.lost);
			this.#token = required(cursor);
			limit.grow();
		} catch (error) {
			const transient = isWaitError(error) || (error instanceof QuireError && (error.again || error.unknown));
			if (!transient && !hasCode(error, 'member_fenced', 'condition_failed') && !limit.shrink(error, records)) {
				throw error;
			}
			this.fenced = true;
		}
	}

	/** Keeps the session alive until the returned function is called. */
	startHeartbeats(): () => void {
		const interval = this.#config.session / heartbeatsPerSession;
		return repeat(interval, async (signal) => {
			try {
				await this.#connection.send({ ...this.#post('heartbeat', { done: this.#token }), signal, timeout: interval });
			} catch (error) {
				// Other errors need no handling: if the session expires because of them, the next commit reports it.
				if (hasCode(error, 'member_fenced')) {
					this.fenced = true;
					this.#lost.abort(error);
				}
			}
		});
	}

	/** Leaves the group, and commits the current batch if asked to. A fenced commit sets `fenced`. It does not throw. */
	async leave(commit: boolean): Promise<void> {
		if (this.#token === undefined) {
			return;
		}
		const withoutCommit = { done: this.#token, commit: false };
		const error = await this.#tryLeave(commit ? { done: this.#token } : withoutCommit);
		if (commit && hasCode(error, 'member_fenced')) {
			this.fenced = true;
			await this.#tryLeave(withoutCommit);
		} else if (hasCode(error, 'invalid_argument') && this.#committedToken !== undefined) {
			// Older brokers do not know `commit`. Committing the previous batch again has the same effect.
			await this.#tryLeave({ done: this.#committedToken });
		}
	}

	async #tryLeave(body: object): Promise<unknown> {
		return this.#connection.send({ ...this.#post('leave', body), signal: this.#config.worker.lastRequests, timeout: leaveTimeout }).then(
			() => undefined,
			(error: unknown) => error,
		);
	}

	/** A join does not wait for records, because the member cannot leave until it has received its first token. */
	#joinRequest(): () => Request {
		const { name, start, limit, session, signal } = this.#config;
		const max = limit.records;
		const headers = { 'Idempotency-Key': randomId() };
		return () => ({ ...this.#post('next', { member: name, from: start(), session: `${session}ms`, max }), headers, signal, longRunning: true, waitsForQuota: true });
	}

	#pollRequest(): Request {
		const { limit, signal } = this.#config;
		const max = limit.records;
		return { ...this.#post('next', { done: this.#token, max, wait: `${pollWait}ms` }), signal, wait: pollWait, longRunning: true, waitsForQuota: true };
	}

	#post(action: string, body: object): Request {
		return { method: 'POST', path: `${this.#path}/${action}`, body: JSON.stringify(body) };
	}
}
