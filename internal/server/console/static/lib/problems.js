// Finds the problems of topics, groups and queues. The broker reports those of the cluster itself.
import { get, list, path } from './api.js';
import { duration, plural, size } from './format.js';
import { readerLink, topicLink } from './router.js';

/** @import {Finding, Problem, Reader, Topic, TopicLoad, TopicRow, Why} from './types.js' */

/** The overview checks this many readers at a time, so that its cost does not grow with the cluster. */
export const surveySize = 100;
/** It asks the broker for details about this many problems of each kind, and counts the others. */
const maxDetails = 3;
/** A reader whose oldest unread record is older than this, in seconds, is behind. */
export const lagThreshold = 10;

/** Reports whether a diagnosis found nothing that holds a reader back. @param {Finding} finding */
export const isHealthy = ({ cause }) => ['nothing_wrong', 'at_end', 'empty', 'delayed'].includes(cause);

/**
 * Returns a problem that counts the items beyond `maxDetails`, if there are any.
 * @param {unknown[]} items
 * @param {string} kind
 * @param {(n: number) => string} describe
 * @param {string} remedy
 * @returns {Problem[]}
 */
function remainder(items, kind, describe, remedy = 'see the pages Groups and Queues, or `quire readers`', severity = 'warning') {
	const n = items.length - maxDetails;
	return n > 0 ? [{ kind, severity, summary: describe(n), cause: '', remedy }] : [];
}

/** Returns the noun for a reader's kind. @param {{kind: string}} r */
export const kindOf = ({ kind }) => (kind === 'kafka-group' ? 'Kafka group' : kind);

/** Returns the kinds that a list of groups or queues asks for. @param {string=} kind */
export const listedKinds = (kind) => (kind === 'group' ? 'group,kafka-group' : kind);

/** @param {Reader} r */
const nameOf = (r) => `${kindOf(r)} "${r.name}" of topic "${r.topic}"`;

/** Returns a problem of a reader. @param {Reader} r @param {string} kind @param {string} summary @param {string} cause @param {string} remedy @returns {Problem} */
const problemOf = (r, kind, summary, cause, remedy, severity = 'warning') => ({ kind, severity, summary, cause, remedy, topic: r.topic, href: readerLink(r) });

/** @param {Reader} r */
const isBehind = (r) => r.paused || r.lag_seconds >= lagThreshold;

/**
 * The ways in which a reader loses records, by the cause in the broker's diagnosis. `severity` applies if there is none.
 * @type {{kind: string, severity: string, applies: (r: Reader) => boolean, summary: (r: Reader) => string, others: string}[]}
 */
const losses = [
	{
		kind: 'records_missed', severity: 'critical', applies: (r) => Number(r.missed) > 0,
		summary: (r) => `has missed ${plural(r.missed ?? 0, 'record')}`, others: 'missed records',
	},
	{
		kind: 'retention_near', severity: 'warning', applies: (r) => Boolean(r.retention),
		summary: () => 'is about to lose records', others: 'a backlog near the retention limit',
	},
];

/**
 * Asks the broker about the readers whose problems are shown in detail, and returns the findings of each.
 * @param {Reader[]} readers
 * @param {AbortSignal} signal
 */
async function diagnose(readers, signal) {
	const shown = new Set([isBehind, ...losses.map((loss) => loss.applies)].flatMap((applies) => readers.filter(applies).slice(0, maxDetails)));
	/** @type {Map<Reader, Finding[]>} */
	const findings = new Map();
	for (const r of shown) {
		/** @type {Why | undefined} */
		const why = await get(path`topics/${r.topic}/why`, { query: { [r.kind]: r.name }, signal }).catch(() => undefined);
		if (why) findings.set(r, [why, ...(why.more ?? [])]);
	}
	return findings;
}

/** Describes the records that a reader could process now, which excludes a queue's delayed jobs and retries. @param {Reader} r */
function backlogOf({ counts, lag_records: records, estimated }) {
	const due = counts ? BigInt(counts.ready) + BigInt(counts.leased) + BigInt(counts.blocked) : records;
	return `${estimated || counts?.estimated ? 'about ' : ''}${plural(due, 'record')}`;
}

/** @param {Reader[]} readers furthest behind first @param {Map<Reader, Finding[]>} findings */
function lagProblems(readers, findings) {
	const behind = readers.filter(isBehind);
	const problems = behind.slice(0, maxDetails).flatMap((r) => {
		const found = findings.get(r)?.find(({ cause }) => !losses.some((loss) => loss.kind === cause));
		if (found?.cause === 'delayed') return [];
		const obstacle = found && !isHealthy(found) ? found : undefined;
		const blocked = obstacle?.severity === 'critical';
		return problemOf(
			r,
			blocked ? 'reader_blocked' : obstacle || r.paused ? 'reader_stalled' : 'reader_behind',
			`${nameOf(r)} is ${r.paused ? 'paused' : `${duration(r.lag_seconds)} behind`}`,
			obstacle?.what ?? `it has not yet processed ${backlogOf(r)}`,
			obstacle?.do || `if the lag keeps growing, add ${r.kind === 'queue' ? 'workers' : 'members'} or make them faster`,
			blocked ? 'critical' : 'warning',
		);
	});
	return [...problems, ...remainder(behind, 'reader_behind', (n) => `${plural(n, 'more reader')} ${n === 1 ? 'is' : 'are'} behind or paused`)];
}

/** Reports records that were deleted before a reader finished them, or soon will be. @param {Reader[]} readers @param {Map<Reader, Finding[]>} findings */
const lossProblems = (readers, findings) =>
	losses.flatMap(({ kind, severity, applies, summary, others }) => {
		const affected = readers.filter(applies);
		const problems = affected.slice(0, maxDetails).map((r) => {
			const found = findings.get(r)?.find(({ cause }) => cause === kind);
			return problemOf(r, kind, `${nameOf(r)} ${summary(r)}`, found?.what ?? '', found?.do ?? '', found?.severity ?? severity);
		});
		return [...problems, ...remainder(affected, kind, (n) => `${plural(n, 'more reader')} ${n === 1 ? 'has' : 'have'} ${others}`, undefined, severity)];
	});

/** @param {Reader[]} readers */
function deadLetterProblems(readers) {
	const withDead = readers.filter((r) => Number(r.dead) > 0).sort((a, b) => Number(b.dead) - Number(a.dead));
	return [
		...withDead.slice(0, maxDetails).map((r) => problemOf(r, 'dead_letters', `${nameOf(r)} has ${plural(r.dead ?? 0, 'dead letter')}`,
			'workers rejected these records, or they failed too many times', 'check the reasons, fix the cause, and redrive them')),
		...remainder(withDead, 'dead_letters', (n) => `${plural(n, 'more queue')} ${n === 1 ? 'has' : 'have'} dead letters`),
	];
}

/** @param {Reader[]} readers */
function unknownProblems(readers) {
	const failed = readers.filter((r) => r.error);
	return [
		...failed.slice(0, maxDetails).map((r) => problemOf(r, 'reader_unknown', `the lag of ${nameOf(r)} is unknown`, r.error ?? '', 'check the nodes of the cluster')),
		...remainder(failed, 'reader_unknown', (n) => `the lag of ${plural(n, 'more reader')} is unknown`),
	];
}

/**
 * Returns a page of readers, furthest behind first, and their problems. With `partial`, the user may not see all readers.
 * @param {string | undefined} from
 * @param {AbortSignal} signal
 */
export async function surveyReaders(from, signal) {
	/** @type {import('./types.js').ReaderPage} */
	const { readers, cursor, partial } = await get('readers', { query: { from, max: surveySize }, signal });
	readers.sort((a, b) => b.lag_seconds - a.lag_seconds);
	const findings = await diagnose(readers, signal);
	const problems = [...lagProblems(readers, findings), ...lossProblems(readers, findings), ...deadLetterProblems(readers), ...unknownProblems(readers)];
	return { rows: readers, next: cursor, partial, problems };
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

/**
 * Reports the user's tenant if the topics that the user may see use up its storage quota. It is for users who may not
 * read the cluster's status, which reports all quotas.
 * @param {AbortSignal} signal
 * @returns {Promise<{problems: Problem[]}>}
 */
export async function surveyQuota(signal) {
	/** @type {import('./api.js').Page<import('../pages/tenants.js').Tenant>} */
	const { items } = await list('tenants', { signal });
	const full = items.filter((t) => t.quota?.storage && Number(t.stored_bytes) >= Number(t.quota.storage));
	const problems = full.map(({ name, stored_bytes: stored, quota }) => ({
		kind: 'storage_quota',
		severity: 'critical',
		summary: `tenant ${name} has used up its storage quota`,
		cause: `it stores ${size(stored)} and may store ${size(quota?.storage ?? 0)}, so its writes are rejected and its workers that write wait`,
		remedy: 'ask an administrator of the cluster to raise the quota, or give up data: deleting a topic, lowering its retention or discarding dead letters deletes records',
		href: '#/access?tab=tenants',
	}));
	return { problems };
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
			kind: 'hot_key',
			severity: 'warning',
			topic: name,
			summary: `topic "${name}" has a hot key`,
			cause: `${typeof hot.hot_key === 'string' ? `key "${hot.hot_key}"` : 'one key'} has ${hot.hot_percent}% of the writes of range ${hot.id}, so a split would not help`,
			remedy: 'spread this data over several keys',
			href: topicLink(name, 'ranges', { range: String(hot.id) }),
		});
	}
	const others = `check the ranges of ${names.slice(maxDetails).join(', ')}`;
	return { problems: [...problems, ...remainder(names, 'hot_key', (n) => `${plural(n, 'more topic')} may have a hot key`, others)] };
}
