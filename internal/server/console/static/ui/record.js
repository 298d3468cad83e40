// Displays a record of a topic or a queue.
import { clock, count } from '../lib/format.js';
import { html } from '../lib/view.js';
import { Badge, Facts } from './page.js';
import { Inline, Value } from './value.js';

/** @import {LogRecord} from '../lib/types.js' */

/** Shows a time in the browser's zone, and the broker's exact text on hover. @param {{of: string}} props */
export const Time = ({ of }) => html`<time datetime=${of} title=${of}>${clock(of, true)}</time>`;

/** Shows a record's value on one line. @param {{of: LogRecord}} props */
export function Summary({ of: record }) {
	if (record.deleted) return html`<${Badge}>deleted<//>`;
	if (record.delta !== undefined) return html`<span class="data">${Number(record.delta) < 0 ? '' : '+'}${count(record.delta)}</span>`;
	if (record.sum !== undefined) return html`<span class="data">= ${count(record.sum)}</span>`;
	return html`<${Inline} of=${record.value} />`;
}

/** @param {{of: LogRecord, facts?: [string, import('../lib/view.js').Content][]}} props */
export function RecordDetails({ of: record, facts = [] }) {
	const headers = Object.entries(record.headers).flatMap(([name, values]) =>
		[values].flat().map((value) => html`<div><${Inline} of=${name} />: <${Inline} of=${value} limit=${Infinity} /></div>`),
	);
	const plain = !record.deleted && record.delta === undefined && record.sum === undefined;
	return html`
		<${Facts} of=${[
			['Key', html`<${Inline} of=${record.key} limit=${Infinity} />`],
			...facts,
			['Partition', record.kafka?.partition],
			['Offset', record.kafka && String(record.kafka.offset)],
			['Appended', record.append_time],
			['Event time', record.time],
			['Not before', record.not_before],
			['Expires', record.expires],
			['Headers', headers.length > 0 && headers],
			['Record ID', record.record_id && html`<code>${record.record_id}</code>`],
			['Change', !plain && html`<${Summary} of=${record} />`],
			['Sum', record.sum !== undefined && count(record.sum)],
		]} />
		${plain && html`<${Value} of=${record.value} />`}`;
}
