// The chart of a group or queue: the broker's last hour, continued with what the page has received since.
import { get } from '../lib/api.js';
import { clock, rate } from '../lib/format.js';
import { usePoll, useSamples } from '../lib/poll.js';
import { html } from '../lib/view.js';
import { LineChart } from './chart.js';
import { Card } from './page.js';

/**
 * @import {History, HistoryPoint} from '../lib/types.js'
 * @import {Polled, Sample} from '../lib/poll.js'
 */

const reloadInterval = 60_000;

/**
 * `live` is the poll of the group or queue at `route`. `measure` and `pick` return the values of the series from one of its
 * results, and from a point of the history.
 * @template T
 * @param {{title: string, route: string, names: string[], live: Polled<T>, measure: (data: T) => number[],
 *   pick: (point: HistoryPoint) => unknown[]}} props
 */
export function HistoryChart({ title, route, names, live, measure, pick }) {
	/** @type {Polled<History>} */
	const history = usePoll((signal) => get(`${route}/history`, { signal }), [route], reloadInterval);
	const { data, at = 0, error } = history;
	const offset = data ? at - Date.parse(data.to) : 0; // between the browser's clock and the broker's
	/** @type {Sample[]} */
	const recorded = (data?.points ?? []).map((p) => ({
		time: Date.parse(p.time) + offset, values: pick(p).map(Number), joined: !p.after_gap, estimated: p.estimated,
	}));
	const samples = [...recorded, ...useSamples(live, measure).filter((s) => s.time > (recorded.at(-1)?.time ?? 0))];
	const note = data ? coverage(data, recorded) : error ? 'the last hour is unavailable' : '';
	return html`<${Card} title=${title}><${LineChart} samples=${samples} names=${names} format=${rate} note=${note} /><//>`;
}

/** Says which period the chart covers. @param {History} history @param {Sample[]} recorded */
function coverage({ limited }, recorded) {
	const [first] = recorded;
	if (first && recorded.every((s) => s.joined)) return 'last hour';
	const period = first?.joined ? 'last hour, with gaps' : `no data before ${clock(first?.time ?? Date.now())}`;
	return limited ? `${period}; the node has too many readers to record all` : period;
}
