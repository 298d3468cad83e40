// A queue's dead letters, grouped by reason.
import { get, post } from '../lib/api.js';
import { count, plural, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { Bar, Card } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';
import { closeJob, Jobs } from './jobs.js';
import { readerRoute } from './readeractions.js';

/**
 * @import {Int} from '../lib/json.js'
 * @import {Job, Permission} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 * @typedef {{reasons: {reason: string, count: Int, last_died: string}[], other: Int, cursor?: string}} Reasons
 * @typedef {{ids?: string[], reason?: string, all?: boolean}} Selection
 */

const maxReasons = 20;

/** @param {{reader: Name, total: Int, permission: Permission}} props */
export function DeadLetters({ reader, total, permission }) {
	// Counting reads every dead letter, so it is repeated less often in a large queue.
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
	return html`
		${Number(total) > 0 && html`
			<${Card} title="By reason" actions=${actions({ all: true }, plural(total, 'dead letter'), ' all')}>
				<${Loaded} from=${reasons}>${render}<//>
			<//>`}
		<${Jobs} reader=${reader} state="dead" actions=${(/** @type {Job} */ job) => actions({ ids: [job.id] }, 'this dead letter')} />`;
}

/** @param {{reader: Name, permission: Permission, selection: Selection, what: string, suffix: string}} props */
function SettleActions({ reader, permission, selection, what, suffix }) {
	const { ids = [], reason, all } = selection;
	const line = (/** @type {string} */ verb) => command(`queue dead ${verb}`, [reader.topic, reader.name, ...ids], { reason, all });
	/** @param {string} verb @param {string} done */
	async function settle(verb, done) {
		let settled = 0n;
		let from;
		do {
			const result = await post(`${readerRoute(reader)}/dead/${verb}`, { json: { ...selection, from } });
			settled += BigInt(result.settled);
			from = result.cursor;
		} while (from);
		if (ids.length > 0) closeJob();
		return `${done} ${plural(settled, 'dead letter')}`;
	}
	const quoted = reason && html`<p>Reason: <bdi>${reason}</bdi></p>`;
	return html`
		<div class="actions">
			<${Action} label="Redrive${suffix}" title="Redrive ${what}" permission=${permission}>
				<${Form} submit="Redrive" command=${line('redrive')} run=${() => settle('redrive', 'Redrove')}>
					${quoted}
					<p>Each record is appended to ${reader.topic} again, once. All readers of the topic receive it, not only this queue.</p>
					<p>In a cache, a counter or a log with a key index, the record returns to this queue alone, and the topic does not change.</p>
				<//>
			<//>
			<${Action} label="Discard${suffix}" title="Discard ${what}" kind="danger" permission=${permission}>
				<${Form} submit="Discard" command=${line('discard')} run=${() => settle('discard', 'Discarded')}
					loses="This permanently deletes ${what}. The queue will not process ${ids.length === 1 ? 'it' : 'them'}.">
					${quoted}
				<//>
			<//>
		</div>`;
}
