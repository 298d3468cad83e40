import { get, request } from '../lib/api.js';
import { count, duration, plural, rate } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { lagThreshold } from '../lib/problems.js';
import { readerLink, topicLink, useRoute } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Diagnosis } from '../ui/diagnosis.js';
import { HistoryChart } from '../ui/history.js';
import { Badge, Card, Header, Stat, Tabs } from '../ui/page.js';
import { Settings } from '../ui/settings.js';
import { Empty, Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';
import { DeadLetters } from './deadletters.js';
import { isJobState, Jobs } from './jobs.js';
import { JobFinder } from './jobstatus.js';
import { ReaderActions, readerRoute } from './readeractions.js';
import { jobCount } from './readers.js';
import { Retries } from './retries.js';

/**
 * @import {HistoryPoint, Queue, TopicPermissions} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 */

const tabs = [
	['dead', 'Dead letters'], ['ready', 'Ready'], ['leased', 'In flight'], ['delayed', 'Delayed'], ['retrying', 'Retrying'], ['blocked', 'Blocked'],
	['job', 'Find a job'], ['workers', 'Workers'], ['settings', 'Settings'],
];

/** @param {{topic: string, name: string}} props */
export function QueuePage({ topic, name }) {
	const { tab = 'dead' } = useRoute().params;
	const reader = { topic, kind: 'queue', name };
	/** @type {import('../lib/poll.js').Polled<Queue>} */
	const queue = usePoll((signal) => get(readerRoute(reader), { signal }), [topic, name], 1000);
	const may = usePermissions(topic).data;
	const render = (/** @type {Queue} */ q) => html`
		<div class="stats sixths">
			<${Stat} label="Depth" value=${count(q.depth)} note=${Number(q.missed) > 0 ? `${plural(q.missed, 'record')} missed` : 'unacknowledged'}
				tone=${Number(q.missed) > 0 ? 'critical' : ''} />
			<${Stat} label="Ready" value=${jobCount(q.counts, 'ready')} note=${countNote(q, 'wait for a worker')} />
			<${Stat} label="In flight" value=${count(q.in_flight)} note="leased to workers" />
			<${Stat} label="Delayed" value=${jobCount(q.counts, 'delayed')} note=${countNote(q, 'not yet due')} />
			<${Stat} label="Retrying" value=${jobCount(q.counts, 'retrying')} note=${countNote(q, 'wait for a retry')} />
			<${Stat} label="Blocked" value=${jobCount(q.counts, 'blocked')} note=${countNote(q, 'behind their key')} />
			<${Stat} label="Oldest" value=${duration(q.oldest_seconds)} note="since it was due" tone=${q.oldest_seconds >= lagThreshold ? 'warning' : ''} />
			<${Stat} label="Workers" value=${count(q.consumers?.length ?? 0)} note="in the last 30 s" />
			<${Stat} label="Processed" value=${perSecond(q.rates?.acked_per_second)} note=${rateNote(q)} />
			<${Stat} label="Failed" value=${perSecond(q.rates?.failed_per_second)} note=${failureNote(q)} tone=${q.rates?.failed_per_second ? 'warning' : ''} />
			<${Stat} label="Dead letters" value=${count(q.dead)} note="no longer retried" tone=${Number(q.dead) > 0 ? 'warning' : ''} />
			<${Stat} label="Limits" ...${limits(q)} />
		</div>
		<div class="columns">
			<${HistoryChart} title="Jobs over time" route=${readerRoute(reader)} live=${queue} names=${[q.counts ? 'Ready' : 'Depth', 'In flight', 'Retrying']}
				measure=${(/** @type {Queue} */ { counts, depth, in_flight }) => [counts?.ready ?? depth, in_flight, counts?.retrying ?? 0].map(Number)}
				pick=${(/** @type {HistoryPoint} */ p) => [p.ready, p.leased, p.retrying]} />
			<${Diagnosis} ...${reader} seconds=${q.oldest_seconds} />
		</div>
		<${Tabs} tabs=${tabs.map(([id, label]) => [id, label, `${readerLink(reader)}?tab=${id}`])} current=${tab} />
		${may && renderTab(tab, reader, q, may)}`;
	return html`
		<${Header} title=${name} crumbs=${[['Queues', '#/queues']]} badges=${queue.data?.paused && html`<${Badge} tone="warning">paused<//>`}
			lead=${html`Queue of <a href=${topicLink(topic)}>${topic}</a>`}>
			${may && Number(queue.data?.missed) > 0 && html`<${ClearMissed} reader=${reader} permission=${may.manage} />`}
			${may && queue.data && html`<${ReaderActions} reader=${reader} paused=${queue.data.paused} dead=${queue.data.dead} permission=${may.manage} />`}
		<//>
		<${Loaded} from=${queue}>${render}<//>`;
}

/** @param {{reader: Name, permission: import('../lib/types.js').Permission}} props */
const ClearMissed = ({ reader, permission }) => html`
	<${Action} label="Clear missed" title="Clear the missed records of ${reader.name}" permission=${permission}>
		<${Form} submit="Clear" command=${command('queue clear-missed', [reader.topic, reader.name])}
			run=${() => request('PATCH', readerRoute(reader), { json: { clear_missed: true } }).then(() => 'Cleared the count')}>
			<p>This sets the count of missed records to zero, which ends the problem and its alert. It neither removes a job nor brings one back.</p>
		<//>
	<//>`;

/** Formats a rate, with enough digits that one record a minute does not look like none. @param {number=} n */
function perSecond(n) {
	if (n === undefined) return '–';
	return `${n > 0 && n < 1 ? n.toFixed(2) : rate(n)}/s`;
}

/** @param {Queue} queue @param {string} meaning */
function countNote({ counts }, meaning) {
	if (!counts) return 'needs upgraded nodes';
	return counts.estimated ? 'estimated' : meaning;
}

/** Returns the value and the note of the figure for max-rate and max-concurrency. @param {Queue} queue */
function limits({ settings: { max_rate: perTime = '0', max_concurrency: atOnce = '0' } }) {
	const [value = 'none', note = 'across all workers'] = [perTime !== '0' && perTime, atOnce !== '0' && `${count(atOnce)} at once`].filter(Boolean);
	return { value, note };
}

/** @param {Queue} queue */
const rateNote = ({ rates }) => (rates ? `in the last ${rates.window_seconds > 50 ? 'minute' : duration(rates.window_seconds)}` : 'needs upgraded nodes');

/** @param {Queue} queue */
function failureNote(queue) {
	const { acked_per_second: acked = 0, failed_per_second: failed = 0 } = queue.rates ?? {};
	return failed > 0 ? `${Math.max(Math.round((100 * failed) / (acked + failed)), 1)}% of attempts` : rateNote(queue);
}

/** @param {string} tab @param {Name} reader @param {Queue} queue @param {TopicPermissions} may */
function renderTab(tab, reader, queue, may) {
	const args = [reader.topic, reader.name];
	if (tab === 'retrying') return html`<${Retries} reader=${reader} total=${queue.counts?.retrying ?? 0} />`;
	if (tab !== 'dead' && isJobState(tab)) return html`<${Jobs} reader=${reader} state=${tab} />`;
	if (tab === 'job') return html`<${JobFinder} reader=${reader} />`;
	if (tab !== 'workers' && tab !== 'settings') return html`<${DeadLetters} reader=${reader} total=${queue.dead} permission=${may.share} />`;
	const target = { route: readerRoute(reader), subcommand: 'queue set', args };
	return html`
		<${Card}>${tab === 'workers' ? workerTable(queue) : html`<${Settings} of="queue" values=${queue.settings} target=${target} permission=${may.manage} />`}<//>
		<${Command} line=${command('queue describe', args)} />`;
}

/** @param {Queue} queue */
const workerTable = ({ consumers = [] }) =>
	table(consumers ?? [], [
		['Worker', (c) => c.name || html`<span class="faint">unnamed</span>`, 'fill'],
		['In flight', (c) => count(c.in_flight), 'number'],
		['Last claim', (c) => `${duration(c.idle_seconds)} ago`, 'number'],
	], {
		id: (c) => c.name,
		empty: html`<${Empty} title="No workers">None has claimed records in the last 30 seconds. Start the application that processes this queue.<//>`,
	});
