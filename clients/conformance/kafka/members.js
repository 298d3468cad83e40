import { Process } from './process.js';
import { content } from './records.js';

/** The partition count of a Group's topic. */
export const PARTITIONS = 6;

/**
 * Members runs consumers of one library in one process. Its driver reads these lines:
 *
 *   start NAME GROUP STYLE  starts a member; STYLE is eager, cooperative, static or consumer (KIP-848)
 *   stop NAME               closes it, which commits its offsets
 *
 * It prints NAME|EVENT|DETAIL. The events are record, assigned and revoked with a partition each, and stopped.
 */
export class Members {
	#process;
	#members = new Map();

	constructor(t, library, brokers, topic) {
		this.#process = new Process(t, [...library.driver, 'members', brokers, topic]);
		void this.#readEvents();
	}

	/** Starts a member, and returns its state, which follows the events. `revoked` counts the partitions that it has given up. */
	start(name, group, style) {
		const member = { name, partitions: new Set(), revoked: 0, records: [], stopped: false };
		this.#members.set(name, member);
		this.#process.write(`start ${name} ${group} ${style}`);
		return member;
	}

	async stop(member) {
		this.#process.write(`stop ${member.name}`);
		await this.until(`${member.name} to stop`, () => member.stopped);
	}

	/** Kills the process, so that its members neither commit nor leave. */
	async kill() {
		await this.#process.kill();
		for (const member of this.#members.values()) member.stopped = true;
	}

	until(what, condition) {
		return this.#process.until(what, condition);
	}

	async #readEvents() {
		for await (const line of this.#process) {
			const [name, event, ...detail] = line.split('|');
			const member = this.#members.get(name);
			if (event === 'record') member.records.push(detail.join('|'));
			if (event === 'assigned') member.partitions.add(Number(detail[0]));
			if (event === 'revoked' && member.partitions.delete(Number(detail[0]))) member.revoked++;
			if (event === 'stopped') member.stopped = true;
		}
	}
}

/** Group is the members of one library that share a topic in one style. */
export class Group {
	/** All members that were started, including stopped ones. */
	members = [];
	#driver;

	constructor(driver, name, style) {
		this.#driver = driver;
		this.name = name;
		this.style = style;
	}

	get #running() {
		return this.members.filter((member) => !member.stopped);
	}

	/** The records that the members have received, in the format of the command consume. */
	get records() {
		return new Set(this.members.flatMap((member) => member.records));
	}

	/** How many partitions each running member has given up. */
	get revoked() {
		return this.#running.map((member) => member.revoked);
	}

	/** Starts members, and waits until each partition has one owner and all members own equally many. */
	join(...names) {
		return this.joinFrom(this.#driver, ...names);
	}

	/** Like join, but starts the members in another process. */
	joinFrom(driver, ...names) {
		for (const name of names) this.members.push(driver.start(`${this.name}-${name}`, this.name, this.style));
		return this.balanced();
	}

	async balanced() {
		await this.#driver.until(`${this.name} to share the partitions`, () => {
			const shares = this.#running.map((member) => [...member.partitions]);
			return new Set(shares.flat()).size === PARTITIONS && shares.every((share) => share.length === PARTITIONS / shares.length);
		});
	}

	stop(members = this.#running) {
		return Promise.all(members.map((member) => this.#driver.stop(member)));
	}

	/** Waits until the members have received these records, which are KEY|VALUE|HEADERS. */
	receive(expected) {
		return this.#driver.until(`${this.name} to receive ${expected.length} records`, () => {
			const received = new Set([...this.records].map(content));
			return expected.every((line) => received.has(line));
		});
	}
}
