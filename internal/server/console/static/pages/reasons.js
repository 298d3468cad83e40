// A queue's dead letters or retrying jobs, counted by the reason of their last failure.
import { get } from '../lib/api.js';
import { count, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { html } from '../lib/view.js';
import { Bar, Card } from '../ui/page.js';
import { Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';

/**
 * @import {Int} from '../lib/json.js'
 * @import {Content} from '../lib/view.js'
 * @typedef {{reason: string, count: Int, last_died?: string, last_failed?: string}} ReasonCount
 * @typedef {{reasons: ReasonCount[], other: Int, cursor?: string}} ReasonPage
 */

const maxReasons = 20;

/** Returns the time between two requests that read all of `total` jobs. @param {Int} total */
export const scanInterval = (total) => (Number(total) > 10_000 ? 60_000 : 3000);

/**
 * `label` renders a reason, and `rowActions` the buttons beside it. Its `least` is the prefix for a count that is not finished.
 * @param {{route: string, total: Int, label: (reason: string) => Content, actions?: Content,
 *   rowActions?: (row: ReasonCount, least: string) => Content}} props
 */
export function Reasons({ route, total, label, actions, rowActions }) {
	const page = usePoll((signal) => get(route, { signal }), [route], scanInterval(total));
	const render = (/** @type {ReasonPage} */ { reasons, other, cursor }) => {
		const rest = reasons.slice(maxReasons).reduce((sum, r) => sum + BigInt(r.count), BigInt(other));
		const least = cursor ? 'at least ' : '';
		const latest = (/** @type {string=} */ at) => at && html`<span class="muted">${relative(at)}</span>`;
		return html`
			${table(reasons.slice(0, maxReasons), [
				['Reason', (r) => label(r.reason), 'wrap'],
				['Latest', (r) => latest(r.last_died ?? r.last_failed), 'number wide'],
				['Jobs', (r) => html`${least}${count(r.count)}<span class="wide"><${Bar} value=${Number(r.count)} max=${Number(reasons[0]?.count)} tone="warning" /></span>`, 'number'],
				['', (r) => rowActions?.(r, least)],
			], { id: (r) => r.reason })}
			${rest > 0n && html`<p class="pager muted">${count(rest)} more have other reasons.</p>`}`;
	};
	return html`<${Card} title="By reason" actions=${actions}><${Loaded} from=${page}>${render}<//><//>`;
}
