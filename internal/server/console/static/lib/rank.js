// Orders problems for a person on call.

/** @import {Problem} from './types.js' */

const unavailable = ['transactions_stuck', 'kafka_transaction_stuck', 'reader_blocked', 'reader_unknown', 'unchecked', 'recovery_partial'];
const leaderless = [...unavailable, 'vnodes_leaderless', 'topics_blocked', 'recovery_old'];
const withoutNode = [...leaderless, 'no_quorum', 'no_leader', 'topics_under_replicated', 'too_few_zones'];
const withoutBucket = ['upload_backlog', 'recovery_failing', 'recovery_old', 'reader_blocked'];
const waiting = ['transactions_stuck', 'reader_blocked', 'reader_stalled', 'reader_behind'];
const losses = ['retention_near', 'records_missed'];

/** The kinds of problems that each kind can cause. It has no cycles. @type {Record<string, string[] | undefined>} */
const consequences = {
	node_dead: withoutNode,
	node_unresponsive: withoutNode,
	disk_stalled: withoutNode,
	link_failed: withoutNode,
	disk_full: ['topics_blocked', 'topics_under_replicated', 'transactions_stuck', 'reader_blocked'],
	storage_quota: waiting,
	key_memory_full: waiting,
	not_joined: leaderless,
	no_quorum: leaderless,
	no_leader: leaderless,
	topics_blocked: unavailable,
	transactions_stuck: ['reader_blocked'],
	kafka_transaction_stuck: ['reader_blocked'],
	kafka_transaction_open: ['kafka_abort_limit', 'reader_stalled', 'reader_behind'],
	bucket_misconfigured: withoutBucket,
	bucket_failing: withoutBucket,
	bucket_object_damaged: ['reader_blocked'],
	hot_key: ['reader_behind'],
	reader_blocked: losses,
	reader_stalled: losses,
	reader_behind: losses,
};

/** Among problems of one severity, those of the cluster come first, and then these. */
const urgency = ['records_missed', 'retention_near', 'reader_blocked', 'reader_stalled', 'reader_unknown', 'unchecked', 'reader_behind', 'dead_letters', 'hot_key'];

/** Reports whether one problem may have caused another. @param {Problem} cause @param {Problem} effect */
function explains(cause, effect) {
	if (!consequences[cause.kind ?? '']?.includes(effect.kind ?? '')) return false;
	if (cause.kind === 'hot_key' || cause.kind === 'kafka_transaction_open') return cause.topic === effect.topic;
	return !cause.kind?.startsWith('reader_') || (cause.href !== undefined && cause.href === effect.href);
}

/**
 * Sorts problems by severity, and then moves each cause above the first of its consequences. A node that is down is only
 * a warning, but it is what must be fixed if it blocks a topic.
 * @param {Problem[]} problems
 */
export function rank(problems) {
	const score = (/** @type {Problem} */ p) => (p.severity === 'critical' ? 0 : urgency.length + 1) + urgency.indexOf(p.kind ?? '');
	const sorted = problems.toSorted((a, b) => score(a) - score(b));
	/** @type {Set<Problem>} */
	const ranked = new Set();
	const add = (/** @type {Problem} */ problem) => {
		if (ranked.has(problem)) return;
		sorted.filter((other) => explains(other, problem)).forEach(add);
		ranked.add(problem);
	};
	sorted.forEach(add);
	return [...ranked];
}
