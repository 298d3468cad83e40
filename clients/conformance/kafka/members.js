import { Process } from './process.js';

/**
 * Members runs consumers of one library in one process. Its driver reads these lines:
 *
 *   start NAME GROUP STYLE  starts a member; STYLE is eager, cooperative or static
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
