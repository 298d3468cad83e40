// Finds the problems of topics, groups and queues. The broker reports those of the cluster itself.
import { get, list, path } from './api.js';
import { duration, plural } from './format.js';
import { readerLink, topicLink } from './router.js';

/** @import {Problem, Reader, Topic, TopicRow, Why} from './types.js' */

/** The overview checks this many topics and readers, so that its cost does not grow with the cluster. */
export const surveySize = 100;
/** It asks the broker for details about this many of each. */
const maxDetails = 3;
/** A reader whose oldest unread record is older than this, in seconds, is behind. */
export const lagThreshold = 10;

/** Reports whether a diagnosis found nothing wrong. @param {Why} why */
export const isHealthy = (why) => ['nothing_wrong', 'at_end', 'empty', 'delayed'].includes(why.cause);

/** Returns the first readers, furthest behind first, and their problems. @param {AbortSignal} signal */
export async function surveyReaders(signal) {
	/** @type {{readers: Reader[], cursor?: string}} */
	const { readers, cursor } = await get('readers', { query: { max: surveySize }, signal });
	readers.sort((a, b) => b.lag_seconds - a.lag_seconds);
	/** @type {Problem[]} */
	const problems = [];
	const name = (/** @type {Reader} */ r) => `${r.kind} "${r.name}" of topic "${r.topic}"`;
	for (const r of readers.filter((reader) => reader.paused || reader.lag_seconds >= lagThreshold).slice(0, maxDetails)) {
		/** @type {Why | undefined} */
		const why = await get(path`topics/${r.topic}/why`, { query: { [r.kind]: r.name }, signal }).catch(() => undefined);
		if (why?.cause === 'delayed') continue;
		const diagnosis = why && !isHealthy(why) ? why : undefined;
		problems.push({
			severity: 'warning',
			summary: `${name(r)} is ${r.paused ? 'paused' : `${duration(r.lag_seconds)} behind`}`,
			cause: diagnosis?.what ?? `it has not yet processed ${r.estimated ? 'about ' : ''}${plural(r.lag_records, 'record')}`,
			remedy: diagnosis?.do || `if the lag keeps growing, add ${r.kind === 'queue' ? 'workers' : 'members'} or make them faster`,
			href: readerLink(r),
		});
	}
	for (const r of readers.filter((reader) => Number(reader.dead) > 0).sort((a, b) => Number(b.dead) - Number(a.dead)).slice(0, maxDetails)) {
		problems.push({
			severity: 'warning',
			summary: `${name(r)} has ${plural(r.dead ?? 0, 'dead letter')}`,
			cause: 'workers rejected these records, or they failed too many times',
			remedy: 'check the reasons, fix the cause, and redrive them',
			href: readerLink(r),
		});
	}
	for (const r of readers.filter((reader) => reader.error).slice(0, maxDetails)) {
		const remedy = 'check the nodes of the cluster';
		problems.push({ severity: 'warning', summary: `the lag of ${name(r)} is unknown`, cause: r.error ?? '', remedy, href: readerLink(r) });
	}
	return { rows: readers, more: Boolean(cursor), problems };
}

/** Returns the first topics, busiest first, and the hot keys of the busiest. @param {AbortSignal} signal */
export async function surveyTopics(signal) {
	/** @type {import('./api.js').Page<TopicRow>} */
	const { items, next } = await list('topics', { query: { max: surveySize, stats: true }, signal });
	items.sort((a, b) => Number(b.bytes_per_second) - Number(a.bytes_per_second));
	/** @type {Problem[]} */
	const problems = [];
	// Only a range above split-rate can have a hot key.
	const saturated = items.filter((t) => Number(t.settings.split_rate) > 0 && Number(t.bytes_per_second) >= Number(t.settings.split_rate));
	for (const { name } of saturated.slice(0, maxDetails)) {
		/** @type {Topic} */
		const { ranges } = await get(path`topics/${name}`, { query: { segments: 'false' }, signal });
		const hot = ranges.find((r) => r.hot_key && r.children.length === 0);
		if (!hot) continue;
		problems.push({
			severity: 'warning',
			summary: `topic "${name}" has a hot key`,
			cause: `${typeof hot.hot_key === 'string' ? `key "${hot.hot_key}"` : 'one key'} has ${hot.hot_percent}% of the writes of range ${hot.id}, so a split would not help`,
			remedy: 'spread this data over several keys',
			href: topicLink(name, 'ranges', { range: String(hot.id) }),
		});
	}
	return { rows: items, more: Boolean(next), problems };
}
