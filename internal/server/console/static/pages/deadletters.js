// A queue's dead letters, grouped by reason, and listed by the time of their failure.
import { post } from '../lib/api.js';
import { plural } from '../lib/format.js';
import { useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Reason } from '../ui/attempts.js';
import { Filter } from '../ui/filter.js';
import { Tabs } from '../ui/page.js';
import { closeJob, jobID, Jobs } from './jobs.js';
import { readerRoute } from './readeractions.js';
import { Reasons, scanInterval } from './reasons.js';

/**
 * @import {Int} from '../lib/json.js'
 * @import {Job, Permission} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 * @import {ReasonCount} from './reasons.js'
 * @typedef {(verb: string, allReaders?: boolean) => string} Line
 * @typedef {(verb: string, done: string, allReaders?: boolean) => Promise<string>} Settle
 * @typedef {{job?: Job, reason?: string, all?: boolean}} Selection
 */

/** @param {{reader: Name, total: Int, permission: Permission}} props */
export function DeadLetters({ reader, total, permission }) {
	const actions = (/** @type {Selection} */ selection, /** @type {string} */ what, suffix = '') =>
		html`<${SettleActions} reader=${reader} permission=${permission} selection=${selection} what=${what} suffix=${suffix} />`;
	const renderReason = (/** @type {string} */ reason) => html`<${Reason} of=${reason} />`;
	const rowActions = (/** @type {ReasonCount} */ r, /** @type {string} */ least) =>
		actions({ reason: r.reason }, `${least}${plural(r.count, 'dead letter')} with this reason`);
	const { order = 'newest', search, since, until } = useRoute().params;
	const orders = [['newest', 'Newest first'], ['oldest', 'Oldest first']].map(([id, label]) => [id, label, withParams({ order: id, from: undefined })]);
	return html`
		${Number(total) > 0 && html`
			<${Reasons} route="${readerRoute(reader)}/dead/reasons" total=${total} label=${renderReason} rowActions=${rowActions}
				actions=${actions({ all: true }, plural(total, 'dead letter'), ' all')} />`}
		${(Number(total) > 0 || (search ?? since ?? until)) && html`
			<div class="toolbar">
				<${Filter} param="search" label="Search dead letters" placeholder="Reason, key or value" onEnter=${Number(total) > 10_000} />
				<${Filter} param="since" label="Failed since" placeholder="Since: 2h or a time" onEnter />
				<${Filter} param="until" label="Failed before" placeholder="Before: 1h or a time" onEnter />
				<div class="actions"><${Tabs} compact tabs=${orders} current=${order} /></div>
			</div>`}
		<${Jobs} reader=${reader} state="dead" query=${{ order, search, since, until }} interval=${scanInterval(total)}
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
	const quoted = reason && html`<p class="selection">Reason: <${Reason} of=${reason} limit=${Infinity} /></p>`;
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
