// Collects the problems that the overview lists and the sidebar counts, and what could not be checked.
import { plural } from './format.js';
import { usePoll } from './poll.js';
import { firstTopics, surveyHotKeys, surveyQuota, surveyReaders, surveySize } from './problems.js';
import { rank } from './rank.js';

/**
 * @import {Cluster, Identity, Problem} from './types.js'
 * @typedef {import('./poll.js').Polled<Cluster | null>} Status
 */

export const summaryRows = 5;

/** @type {Problem} */
const unchecked = { kind: 'unchecked', severity: 'warning', summary: 'topics, groups and queues could not be checked', cause: '', remedy: 'the console keeps trying' };

/**
 * Polls the busiest topics and their hot keys. The cluster's status ranks all topics. If the user may not read it, or the
 * nodes are too old to rank them, only the first topics by name are checked, and `someTopics` is set if there are more.
 * @param {Identity} me
 * @param {Status} cluster
 * @param {number} interval
 */
function useBusiestTopics(me, cluster, interval) {
	const ranking = cluster.data?.busiest_topics;
	const ranked = me.permissions.monitor.allowed && (!cluster.data || ranking !== undefined);
	// The ranking omits idle topics, so the first topics fill the remaining rows.
	const first = usePoll((signal) => firstTopics(ranked ? summaryRows : surveySize, signal), [ranked], interval);
	const others = first.data?.loads.filter(({ topic }) => !ranking?.some((l) => l.topic === topic)) ?? [];
	const loads = [...(ranking ?? []), ...others].sort((a, b) => Number(b.bytes_per_second) - Number(a.bytes_per_second));
	const suspects = (ranking ?? others).filter((l) => l.hot_key).map((l) => l.topic).sort();
	const hotKeys = usePoll((signal) => surveyHotKeys(suspects, signal), suspects, interval);
	const data = first.data && (cluster.data || !ranked) ? { rows: loads.slice(0, summaryRows), problems: [] } : undefined;
	return { topics: { ...first, data, error: first.error ?? (data ? undefined : cluster.error) }, hotKeys, someTopics: !ranked && Boolean(first.data?.more) };
}

/**
 * Returns a sentence for each part of the cluster that the user's permissions, or a silent node, keep from being checked.
 * @param {Identity} me
 * @param {Cluster | null | undefined} status
 * @param {boolean=} partial
 */
function blindSpotsOf({ permissions: { monitor } }, status, partial) {
	const silent = status?.nodes.filter((n) => n.alive && !status.usage.some((u) => u.node === n.node)) ?? [];
	return [
		partial && 'Groups and queues were checked only on the topics that you may read.',
		!monitor.allowed && `Nodes and replicas were not checked, which needs ${monitor.needs}.`,
		silent.length > 0 && `${plural(silent.length, 'node')} did not respond in time.`,
	].filter((text) => typeof text === 'string');
}

/**
 * Checks everything that the user may see. `problems` holds those that are known to be current, worst first, and is
 * undefined while the broker does not respond. `pending` is set until every check has had a result.
 * @param {Identity} me
 * @param {Status} cluster
 * @param {string | undefined} from the cursor of the page of readers to check
 * @param {number} interval
 */
export function useHealth(me, cluster, from, interval) {
	const { topics, hotKeys, someTopics } = useBusiestTopics(me, cluster, interval);
	const readers = usePoll((signal) => surveyReaders(from, signal), [from], interval);
	const monitors = me.permissions.monitor.allowed;
	const quota = usePoll(async (signal) => (monitors ? null : surveyQuota(signal)), [monitors], interval);
	/** @type {import('./poll.js').Polled<{problems: Problem[]} | null>[]} */
	const sources = [cluster, quota, readers, topics, hotKeys];
	const current = sources.flatMap((source) => (source.stale ? [] : (source.data?.problems ?? [])));
	return {
		topics,
		readers,
		someTopics,
		someReaders: Boolean(from || readers.data?.next),
		blindSpots: blindSpotsOf(me, cluster.data, readers.data?.partial),
		pending: sources.some((source) => source.data === undefined),
		problems: cluster.stale ? undefined : rank(sources.some((source) => source.stale) ? [...current, unchecked] : current),
	};
}
