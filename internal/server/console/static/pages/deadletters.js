// A queue's dead letters, grouped by reason, and listed by the time of their failure.
import { get, post } from '../lib/api.js';
import { count, plural, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Filter } from '../ui/filter.js';
import { Bar, Card, Tabs } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';
import { closeJob, jobID, Jobs } from './jobs.js';
import { readerRoute } from './readeractions.js';

/**
 * @import {Int} from '../lib/json.js'
 * @import {Job, Permission} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 * @typedef {{reasons: {reason: string, count: Int, last_died: string}[], other: Int, cursor?: string}} Reasons
 * @typedef {(verb: string, allReaders?: boolean) => string} Line
 * @typedef {(verb: string, done: string, allReaders?: boolean) => Promise<string>} Settle
 * @typedef {{job?: Job, reason?: string, all?: boolean}} Selection
 */

const maxReasons = 20;

/** @param {{reader: Name, total: Int, permission: Permission}} props */
export function DeadLetters({ reader, total, permission }) {
	// Counting and sorting read every dead letter, so they are repeated less often in a large queue.
	const interval = Number(total) > 10_000 ? 60_000 : 3000;
	const reasons = usePoll((signal) => get(`${readerRoute(reader)}/dead/reasons`, { signal }), [reader], interval);
	const actions = (/** @type {Selection} */ selection, /** @type {string} */ what, suffix = '') =>
		html`<${SettleActions} reader=${reader} permission=${permission} selection=${selection} what=${what} suffix=${suffix} />`;
	const render = (/** @type {Reasons} */ { reasons: all, other, cursor }) => {
		const rest = all.slice(maxReasons).reduce((sum, r) => sum + BigInt(r.count), BigInt(other));
		const least = cursor ? 'at least ' : '';
		return html`
			${table(all.slice(0, maxReasons), [
				['Reason', (r) => html`<bdi>${r.reason || html`<span class="faint">no reason given</span>`}</bdi>`, 'wrap'],
				['Latest', (r) => html`<span class="muted">${relative(r.last_died)}</span>`, 'number wide'],
				['Records', (r) => html`${least}${count(r.count)}<span class="wide"><${Bar} value=${Number(r.count)} max=${Number(all[0]?.count)} tone="warning" /></span>`, 'number'],
				['', (r) => actions({ reason: r.reason }, `${least}${plural(r.count, 'dead letter')} with this reason`)],
			], { id: (r) => r.reason })}
			${rest > 0n && html`<p class="pager muted">${count(rest)} more have other reasons.</p>`}`;
	};
	const { order = 'newest', search, since, until } = useRoute().params;
	const orders = [['newest', 'Newest first'], ['oldest', 'Oldest first']].map(([id, label]) => [id, label, withParams({ order: id, from: undefined })]);
	return html`
		${Number(total) > 0 && html`
			<${Card} title="By reason" actions=${actions({ all: true }, plural(total, 'dead letter'), ' all')}>
				<${Loaded} from=${reasons}>${render}<//>
			<//>`}
		${(Number(total) > 0 || (search ?? since ?? until)) && html`
			<div class="toolbar">
				<${Filter} param="search" label="Search dead letters" placeholder="Reason, key or value" onEnter=${Number(total) > 10_000} />
				<${Filter} param="since" label="Failed since" placeholder="Since: 2h or a time" onEnter />
				<${Filter} param="until" label="Failed before" placeholder="Before: 1h or a time" onEnter />
				<div class="actions"><${Tabs} compact tabs=${orders} current=${order} /></div>
			</div>`}
		<${Jobs} reader=${reader} state="dead" query=${{ order, search, since, until }} interval=${interval}
			actions=${(/** @type {Job} */ job) => actions({ job }, 'this dead letter')} />`;
}

/** @param {{reader: Name, permission: Permission, selection: Selection, what: string, suffix: string}} props */
function SettleActions({ reader, permission, selection, what, suffix }) {
	const { job, reason, all } = selection;
	const ids = job ? [jobID(job)] : [];
	const chosen = { ids: job && [job.id], reason, all }; // older nodes know only the dead letter's own ID
	/** @type {Line} */
	const line = (verb, allReaders) => command(`queue dead ${verb}`, [reader.topic, reader.name, ...ids], { reason, all, 'all-readers': allReaders });
	/** @type {Settle} */
	const settle = async (verb, done, allReaders) => {
		let settled = 0n;
		let from;
		do {
			const result = await post(`${readerRoute(reader)}/dead/${verb}`, { json: { ...chosen, from, all_readers: allReaders || undefined } });
			settled += BigInt(result.settled);
			from = result.cursor;
		} while (from);
		if (ids.length > 0) closeJob();
		return `${done} ${plural(settled, 'dead letter')}`;
	};
	const quoted = reason && html`<p>Reason: <bdi>${reason}</bdi></p>`;
	return html`
		<div class="actions">
			<${Action} label="Redrive${suffix}" title="Redrive ${what}" permission=${permission}>
				<${RedriveForm} topic=${reader.topic} line=${line} settle=${settle}>${quoted}<//>
			<//>
			<${Action} label="Discard${suffix}" title="Discard ${what}" kind="danger" permission=${permission}>
				<${Form} submit="Discard" command=${line('discard')} run=${() => settle('discard', 'Discarded')}
					loses="This permanently deletes ${what}. The queue will not process ${ids.length === 1 ? 'it' : 'them'}.">
					${quoted}
				<//>
			<//>
		</div>`;
}

/**
 * The form holds the choice of readers, so that each dialog starts with this queue alone.
 * @param {{topic: string, line: Line, settle: Settle, children?: import('../lib/view.js').Content}} props
 */
function RedriveForm({ topic, line, settle, children }) {
	const [readers, setReaders] = useState('queue');
	const toAll = readers === 'all';
	const help = toAll
		? `Each record is appended to ${topic} as a new one. A cache or counter does not allow this.`
		: 'Each job returns to this queue, once. Other queues and groups do not receive it again, unless a node runs an older release.';
	return html`
		<${Form} submit="Redrive" command=${line('redrive', toAll)} run=${() => settle('redrive', 'Redrove', toAll)}
			loses=${toAll && `Every queue and group of ${topic} processes these records again, and commits its transactions again.`}>
			${children}
			<${Field} label="Deliver to" value=${readers} set=${setReaders} help=${help}
				options=${[['queue', 'This queue only'], ['all', 'All readers of the topic']]} />
		<//>`;
}
