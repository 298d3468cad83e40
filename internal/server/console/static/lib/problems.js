// Finds the problems of topics, groups and queues. The broker reports those of the cluster itself.
import { get, list, path } from './api.js';
import { duration, plural } from './format.js';
import { readerLink, topicLink } from './router.js';

/** @import {Problem, Reader, Topic, TopicLoad, TopicRow, Why} from './types.js' */

/** The overview checks this many readers at a time, so that its cost does not grow with the cluster. */
export const surveySize = 100;
/** It asks the broker for details about this many problems of each kind, and counts the others. */
const maxDetails = 3;
/** A reader whose oldest unread record is older than this, in seconds, is behind. */
export const lagThreshold = 10;

/** Reports whether a diagnosis found nothing wrong. @param {Why} why */
export const isHealthy = (why) => ['nothing_wrong', 'at_end', 'empty', 'delayed'].includes(why.cause);

/**
 * Returns a problem that counts the items beyond `maxDetails`, if there are any.
 * @param {unknown[]} items
 * @param {(n: number) => string} describe
 * @param {string} remedy
 * @returns {Problem[]}
 */
function remainder(items, describe, remedy) {
	const n = items.length - maxDetails;
	return n > 0 ? [{ severity: 'warning', summary: describe(n), cause: '', remedy }] : [];
}

/**
 * Returns a page of readers, furthest behind first, and their problems.
 * @param {string | undefined} from
 * @param {AbortSignal} signal
 */
export async function surveyReaders(from, signal) {
	/** @type {{readers: Reader[], cursor?: string}} */
	const { readers, cursor } = await get('readers', { query: { from, max: surveySize }, signal });
	readers.sort((a, b) => b.lag_seconds - a.lag_seconds);
	/** @type {Problem[]} */
	const problems = [];
	const name = (/** @type {Reader} */ r) => `${r.kind} "${r.name}" of topic "${r.topic}"`;
	const behind = readers.filter((r) => r.paused || r.lag_seconds >= lagThreshold);
	const withDead = readers.filter((r) => Number(r.dead) > 0).sort((a, b) => Number(b.dead) - Number(a.dead));
	const failed = readers.filter((r) => r.error);
	const listAll = 'see the pages Groups and Queues, or `quire readers`';
	for (const r of behind.slice(0, maxDetails)) {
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
	problems.push(...remainder(behind, (n) => `${plural(n, 'more reader')} ${n === 1 ? 'is' : 'are'} behind or paused`, listAll));
	for (const r of withDead.slice(0, maxDetails)) {
		problems.push({
			severity: 'warning',
			summary: `${name(r)} has ${plural(r.dead ?? 0, 'dead letter')}`,
			cause: 'workers rejected these records, or they failed too many times',
			remedy: 'check the reasons, fix the cause, and redrive them',
			href: readerLink(r),
		});
	}
	problems.push(...remainder(withDead, (n) => `${plural(n, 'more queue')} ${n === 1 ? 'has' : 'have'} dead letters`, listAll));
	for (const r of failed.slice(0, maxDetails)) {
		const remedy = 'check the nodes of the cluster';
		problems.push({ severity: 'warning', summary: `the lag of ${name(r)} is unknown`, cause: r.error ?? '', remedy, href: readerLink(r) });
	}
	problems.push(...remainder(failed, (n) => `the lag of ${plural(n, 'more reader')} is unknown`, listAll));
	return { rows: readers, next: cursor, problems };
}

/**
 * Returns the loads of the first `max` topics by name, and whether there are more.
 * @param {number} max
 * @param {AbortSignal} signal
 * @returns {Promise<{loads: TopicLoad[], more: boolean}>}
 */
export async function firstTopics(max, signal) {
	/** @type {import('./api.js').Page<TopicRow>} */
	const { items, next } = await list('topics', { query: { max, stats: true }, signal });
	const loads = items.map(({ name, bytes_per_second, stale, settings }) => {
		// The list does not report hot keys, but only a topic above its split-rate can have one.
		const saturated = Number(settings.split_rate) > 0 && Number(bytes_per_second) >= Number(settings.split_rate);
		return { topic: name, bytes_per_second, stale, hot_key: saturated };
	});
	return { loads, more: Boolean(next) };
}

/** Returns the hot keys of topics that may have one. @param {string[]} names @param {AbortSignal} signal */
export async function surveyHotKeys(names, signal) {
	/** @type {Problem[]} */
	const problems = [];
	for (const name of names.slice(0, maxDetails)) {
		/** @type {Topic | undefined} */
		const topic = await get(path`topics/${name}`, { query: { segments: 'false' }, signal }).catch((error) => {
			if (error.status !== 403 && error.status !== 404) throw error; // the topic is deleted, or the user may not see it
		});
		const hot = topic?.ranges.find((r) => r.hot_key && r.children.length === 0);
		if (!hot) continue;
		problems.push({
			severity: 'warning',
			summary: `topic "${name}" has a hot key`,
			cause: `${typeof hot.hot_key === 'string' ? `key "${hot.hot_key}"` : 'one key'} has ${hot.hot_percent}% of the writes of range ${hot.id}, so a split would not help`,
			remedy: 'spread this data over several keys',
			href: topicLink(name, 'ranges', { range: String(hot.id) }),
		});
	}
	const others = `check the ranges of ${names.slice(maxDetails).join(', ')}`;
	return { problems: [...problems, ...remainder(names, (n) => `${plural(n, 'more topic')} may have a hot key`, others)] };
}
