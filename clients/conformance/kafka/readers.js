import assert from 'node:assert/strict';
import { kcat } from './clients.js';
import { Process, until } from './process.js';
import { content, grouped } from './records.js';

/** Removes the headers from KEY|VALUE|HEADERS. */
export const keyAndValue = (line) => line.split('|').slice(0, 2).join('|');

/**
 * CommittedReaders follows a topic with a read_committed consumer and with a native reader. They run throughout a test, so they
 * also catch an aborted record that was visible for only a moment. Records have the form KEY|VALUE.
 */
export class CommittedReaders {
	#cluster;
	#topic;
	#received = { 'the read_committed consumer': [], 'the native reader': [] };

	constructor(t, cluster, topic) {
		this.#cluster = cluster;
		this.#topic = topic;
		const [kafka, native] = Object.values(this.#received);
		const follow = async (command, onLine) => {
			for await (const line of new Process(t, command)) onLine(line);
		};
		void follow(kcat.follow(cluster.brokers, topic), (line) => kafka.push(keyAndValue(content(line))));
		void follow([process.env.QUIRE, 'consume', topic, '--follow', '--json', '--addr', cluster.nativeAddress], (line) => {
			const { type, key, value } = JSON.parse(line);
			if (type === 'record') native.push(`${key}|${value}`);
		});
	}

	/** Reports whether both readers have received these records. */
	have(expected) {
		return Object.values(this.#received)
			.map((records) => new Set(records))
			.every((received) => expected.every((line) => received.has(line)));
	}

	/** Checks that both readers, and two that start now, get these records and no others, once each and in order per key. */
	async assertExactly(expected) {
		await until('the readers to catch up', () => this.have(expected));
		const replays = {
			'a read_committed replay': (await kcat.read(this.#cluster.brokers, this.#topic)).map(content).map(keyAndValue),
			'a native replay': (await this.#cluster.records(this.#topic)).map(keyAndValue),
		};
		const wanted = grouped(expected);
		for (const [reader, records] of Object.entries({ ...replays, ...this.#received })) {
			const got = grouped(records);
			for (const key of Object.keys({ ...got, ...wanted })) assert.deepEqual({ [reader]: got[key] }, { [reader]: wanted[key] });
		}
	}
}
