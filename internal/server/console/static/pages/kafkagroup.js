// What only a Kafka group has: offsets by partition, and their reset.
import { post } from '../lib/api.js';
import { count, plural } from '../lib/format.js';
import { parseJSON } from '../lib/json.js';
import { useDebounced, usePoll } from '../lib/poll.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Badge, Bar, Card } from '../ui/page.js';
import { Failure, Loading } from '../ui/states.js';
import { table } from '../ui/table.js';
import { Inline } from '../ui/value.js';
import { describeReset, readerRoute } from './readeractions.js';

/**
 * @import {Int} from '../lib/json.js'
 * @import {PartitionLag, Permission} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 * @typedef {{skipped: Int, repeated: Int, partitions: {partition: number, previous_offset?: Int, offset: Int}[]}} Reset
 */

/** Formats an offset without separators, so that it can be pasted into Kafka's tools. @param {Int=} offset */
const offsetCell = (offset) => (offset === undefined ? html`<span class="faint">none</span>` : String(offset));

/** @param {{of: PartitionLag[]}} props */
export function Partitions({ of: partitions }) {
	const max = Math.max(1, ...partitions.map((p) => Number(p.lag_records ?? 0)));
	const missed = (/** @type {PartitionLag} */ p) => (p.offset === undefined ? 0n : BigInt(p.start_offset) - BigInt(p.offset));
	return html`
		<${Card} title="Partitions">
			${table(partitions, [
				['Partition', (p) => html`${p.partition} ${missed(p) > 0n && html`<${Badge} tone="critical">${count(missed(p))} missed<//>`}`],
				['Member', (p) => html`<${Inline} of=${p.member} />`, 'fill'],
				['Start', (p) => offsetCell(p.start_offset), 'number wide'],
				['Committed', (p) => offsetCell(p.offset), 'number'],
				['End', (p) => offsetCell(p.end_offset), 'number wide'],
				['Lag', ({ lag_records: lag }) => html`${lag === undefined ? '–' : count(lag)}<${Bar} value=${Number(lag ?? 0)} max=${max} />`, 'number'],
			], { id: (p) => p.partition })}
		<//>`;
}

/** @param {{reader: Name, partitions: PartitionLag[], permission: Permission}} props */
export const KafkaReset = ({ reader, partitions, permission }) => html`
	<${Action} label="Reset" title="Reset ${reader.name}" permission=${permission}><${ResetForm} reader=${reader} partitions=${partitions} /><//>`;

/** @type {[string, string][]} */
const targets = [['time', 'A time'], ['offset', 'An offset'], ['start', 'The start: deliver everything again'], ['end', 'The end: skip the backlog']];

/** Returns the position in the body of a reset, or nothing while it is incomplete. @param {string} target @param {string} time @param {string} offset */
function positionOf(target, time, offset) {
	if (target === 'offset') return /^\d{1,15}$/.test(offset) ? { offset: Number(offset) } : undefined;
	const to = target === 'time' ? time : target;
	return to ? { to } : undefined;
}

/** @param {{reader: Name, partitions: PartitionLag[]}} props */
function ResetForm({ reader, partitions }) {
	const route = `${readerRoute(reader)}/reset`;
	const [target, setTarget] = useState('time');
	const [time, setTime] = useState('1h');
	const [offset, setOffset] = useState('');
	const [partition, setPartition] = useState('');
	const position = positionOf(target, time.trim(), offset.trim());
	const body = position && { ...position, partitions: partition === '' ? undefined : [Number(partition)] };
	const wanted = JSON.stringify(body);
	const settled = useDebounced(wanted);
	/** @type {import('../lib/poll.js').Polled<Reset | undefined>} */
	const { data, error } = usePoll(async (signal) => settled && post(route, { query: { 'dry-run': true }, json: parseJSON(settled), signal }), [settled], 0);
	const preview = settled === wanted && !error ? data : undefined;
	const changes = (/** @type {Reset} */ reset) => table(reset.partitions, [
		['Partition', (p) => p.partition, 'fill'],
		['Committed', (p) => offsetCell(p.previous_offset), 'number'],
		['New offset', (p) => offsetCell(p.offset), 'number'],
	], { id: (p) => p.partition });
	return html`
		<${Form} submit="Reset" ready=${Boolean(preview)} loses=${preview && describeReset(preview)}
			command=${command('group reset', [reader.topic, reader.name], { kafka: true, ...position, partition: partition || undefined })}
			run=${() => post(route, { json: body }).then((/** @type {Reset} */ r) => `Reset ${plural(r.partitions.length, 'partition')} of ${reader.name}`)}>
			<${Field} label="Partitions" value=${partition} set=${setPartition}
				options=${[['', 'All partitions'], ...partitions.map((p) => [String(p.partition), `Partition ${p.partition}`])]} />
			<${Field} label="Move to" value=${target} set=${setTarget} options=${targets} />
			${target === 'time' && html`
				<${Field} label="Time" value=${time} set=${setTime}
					help="An age such as 90m, or a time in UTC such as 2026-12-24 08:00. As in Kafka, it refers to the records' own timestamps." />`}
			${target === 'offset' && html`<${Field} label="Offset" value=${offset} set=${setOffset} help="The number of the next record to deliver." />`}
			${error ? html`<${Failure} error=${error} />` : preview ? html`<div class="preview">${changes(preview)}</div>` : body && html`<${Loading} />`}
		<//>`;
}
