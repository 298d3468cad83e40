// The state that all pages share: who is logged in, and the status of the cluster.
import { get } from './api.js';
import { usePoll, useSamples } from './poll.js';
import { createContext, useContext, useRef } from './view.js';

/**
 * @import {Cluster, Identity, TopicPermissions} from './types.js'
 * @typedef {{me: Identity, health: ReturnType<typeof import('./health.js').useHealth>} & ReturnType<typeof useCluster>} Session
 */

export const SessionContext = createContext(/** @type {Session} */ ({}));

export const useSession = () => useContext(SessionContext);

/** A broker that takes longer counts as unreachable. With the interval, that is noticed within 5 seconds. */
const statusTimeout = 3000;

/** Rates are averaged over this many responses, because single seconds are noisy. */
const rateWindow = 4;

/**
 * Polls the cluster's status and samples its throughput. Without the monitor role, it only checks that the broker
 * responds, and the data is null.
 * @param {Identity} me
 * @param {number} interval
 */
export function useCluster(me, interval) {
	const { allowed } = me.permissions.monitor;
	/** @type {import('./poll.js').Polled<Cluster | null>} */
	const cluster = usePoll(
		async (signal) => {
			const response = await get(allowed ? 'cluster' : 'whoami', { signal, timeout: statusTimeout });
			return allowed ? response : null;
		},
		[allowed],
		interval,
	);
	const recent = useRef(/** @type {Cluster[]} */ ([]));
	const throughput = useSamples(cluster, (status) => {
		if (!status) return null;
		const earlier = recent.current[0];
		recent.current = [...recent.current, status].slice(-rateWindow);
		return earlier ? rates(earlier, status) : null;
	});
	return { cluster, throughput };
}

/**
 * Returns the records written, records read, bytes written and bytes read per second between two responses. It
 * counts the nodes that are in both and have not restarted.
 * @param {Cluster} before
 * @param {Cluster} after
 */
function rates(before, after) {
	const seconds = (Date.parse(after.time) - Date.parse(before.time)) / 1000;
	if (!(seconds > 0)) return null;
	return /** @type {const} */ (['appended_records', 'fetched_records', 'appended_bytes', 'fetched_bytes']).map((counter) =>
		after.usage.reduce((sum, now) => {
			const then = before.usage.find((u) => u.node === now.node && u.started === now.started);
			return sum + (then ? Math.max(Number(BigInt(now[counter]) - BigInt(then[counter])), 0) / seconds : 0);
		}, 0),
	);
}

/**
 * Polls the user's permissions on a topic, which need not exist.
 * @param {string} topic
 * @returns {import('./poll.js').Polled<TopicPermissions | undefined>}
 */
export function usePermissions(topic) {
	const load = async (/** @type {AbortSignal} */ signal) => Object.values((await get('whoami', { query: { topic }, signal })).topics)[0];
	return usePoll(async (signal) => (topic === '' ? undefined : load(signal)), [topic], 30_000);
}
