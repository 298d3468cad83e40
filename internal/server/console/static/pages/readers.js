// The lists of groups and queues.
import { get } from '../lib/api.js';
import { count, duration } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { kindOf, lagThreshold, listedKinds } from '../lib/problems.js';
import { readerLink, topicLink, useRoute } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Badge, Bar, Card, Header } from '../ui/page.js';
import { Empty, Forbidden, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';

/**
 * @import {Counts, Lag, Reader, TopicProps} from '../lib/types.js'
 * @typedef {'ready' | 'delayed' | 'retrying' | 'blocked'} CountName
 * @typedef {import('../ui/table.js').Column<Reader>} Column
 */

/** @param {{kind: 'group' | 'queue'}} props */
export function ReadersPage({ kind }) {
	const { topic } = useRoute().params;
	const [title, lead] =
		kind === 'queue'
			? ['Queues', 'Workers claim records one by one, with retries and dead letters.']
			: ['Groups', 'The members of a consumer group share the keys of a topic, and read each key in order.'];
	return html`
		<${Header} title=${title} lead=${lead} />
		<div class="toolbar">
			<${Filter} param="search" label="Name or topic contains" />
			<${Filter} param="topic" label="Topic" placeholder="Exact name of a topic" onEnter />
		</div>
		<${ReaderList} kind=${kind} topic=${topic} />`;
}

/** @param {TopicProps} props */
export const ReadersTab = ({ topic, may }) =>
	may.read.allowed ? html`<${ReaderList} topic=${topic.name} />` : html`<${Card}><${Forbidden} permission=${may.read} /><//>`;

/** @param {{kind?: string, topic?: string}} props */
function ReaderList({ kind, topic }) {
	const { from, search } = useRoute().params;
	const page = usePoll((signal) => get('readers', { query: { kind: listedKinds(kind), topic, search, from, max: 50 }, signal }), [kind, topic, search, from], 3000);
	const render = (/** @type {import('../lib/types.js').ReaderPage} */ { readers, cursor, partial }) => {
		/** @type {(Column | false)[]} */
		const columns = [
			['Name', nameCell],
			kind ? ['Topic', (r) => html`<a href=${topicLink(r.topic)}>${r.topic}</a>`, 'fill'] : ['Kind', kindOf, 'fill'],
			kind !== 'queue' && ['Members', (r) => r.kind !== 'queue' && !r.error && count(r.members ?? 0), 'number wide'],
			kind !== 'group' && ['Dead letters', (r) => r.kind === 'queue' && !r.error && deadCell(r), 'number'],
			...(kind === 'queue' ? countColumns : []),
			[kind === 'queue' ? 'Depth' : 'Lag', (r) => (r.error ? '–' : lagRecords(r)), 'number'],
			[kind === 'queue' ? 'Oldest' : 'Behind', secondsCell(readers), 'number wide'],
		];
		const empty = search ? html`<${Empty} title="No name contains “${search}”">${partial && onlyReadable}<//>` : noReaders(partial, kind, topic);
		return html`
			${table(readers, columns.filter((c) => c !== false), { id: readerLink, empty })}
			${partial && readers.length > 0 && html`<p class="pager muted">${onlyReadable}</p>`}
			<${Pager} next=${cursor} />`;
	};
	return html`<${Card}><${Loaded} from=${page}>${render}<//><//><${Command} line=${command('readers', topic ? [topic] : [])} />`;
}

/** Formats one of a queue's counts, with a tilde if it is an estimate. @param {Counts | undefined} counts @param {CountName} name */
export const jobCount = (counts, name) => (counts ? `${counts.estimated ? '~' : ''}${count(counts[name])}` : '–');

/** @type {Column[]} */
const countColumns = [
	['Ready', (r) => jobCount(r.counts, 'ready'), 'number'],
	['Delayed', (r) => jobCount(r.counts, 'delayed'), 'number wide'],
	['Retrying', (r) => jobCount(r.counts, 'retrying'), 'number wide'],
	['Blocked', (r) => jobCount(r.counts, 'blocked'), 'number wide'],
];

const onlyReadable = 'The list covers only the topics that you may read.';

/** @param {boolean=} partial @param {string=} kind @param {string} topic */
function noReaders(partial, kind, topic = '') {
	const none = kind ? `No ${kind}s` : 'No groups or queues';
	if (partial) return html`<${Empty} title="${none} that you may see">${onlyReadable}<//>`;
	const line = command('readers', topic ? [topic] : []);
	return html`<${Empty} title=${none}>An application creates one when it first consumes under a name. <code>${line}</code> lists them too.<//>`;
}

/** @param {Reader} r */
const nameCell = (r) => html`
	<a class="row-link" href=${readerLink(r)}>${r.name}</a>
	${r.state && html`<${Badge}>Kafka<//>`}
	${r.state?.endsWith('Rebalance') && html`<${Badge} tone="warning">rebalancing<//>`}
	${r.paused && html`<${Badge} tone="warning">paused<//>`}
	${Number(r.missed) > 0 && html`<${Badge} tone="critical">${count(r.missed ?? 0)} missed<//>`}
	${r.retention && html`<${Badge} tone="warning">about to lose records<//>`}
	${r.error && html`<span class="badge critical" title=${r.error}>unavailable</span>`}`;

/** @param {Reader} r */
const deadCell = ({ dead = 0 }) => (Number(dead) > 0 ? html`<${Badge} tone="warning">${count(dead)}<//>` : '0');

/** Formats a lag, with a tilde if it is an estimate. @param {Lag} lag */
export const lagRecords = (lag) => `${lag.estimated ? '~' : ''}${count(lag.lag_records)}`;

/** Returns a cell that compares a lag in seconds with the others. @param {Lag[]} all */
export function secondsCell(all) {
	const max = Math.max(lagThreshold, ...all.map((lag) => lag.lag_seconds));
	return (/** @type {Lag & {error?: string}} */ { lag_seconds: seconds, error }) =>
		html`${error ? '–' : duration(seconds)}<${Bar} value=${seconds} max=${max} tone=${seconds >= lagThreshold ? 'warning' : ''} />`;
}

/** Renders groups and queues for the overview. @param {Reader[]} readers @param {boolean=} partial */
export const readerSummary = (readers, partial) =>
	table(readers, [
		['Name', (r) => html`${nameCell(r)} <span class="faint">${r.state ? 'group' : r.kind} of ${r.topic}</span>`, 'fill'],
		['Lag', (r) => (r.error ? '–' : lagRecords(r)), 'number wide'],
		['Behind', secondsCell(readers), 'number'],
	], { id: readerLink, empty: noReaders(partial) });
