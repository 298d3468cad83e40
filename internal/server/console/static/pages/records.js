import { events, get, idempotencyKey, path, post } from '../lib/api.js';
import { clock, count, plural, size } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { navigate, topicLink, useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { pageSize, useTail } from '../lib/tail.js';
import { html, useEffect, useMemo, useState } from '../lib/view.js';
import { Action, Field, Form, lines } from '../ui/action.js';
import { HistogramChart } from '../ui/chart.js';
import { Command } from '../ui/command.js';
import { Dialog } from '../ui/dialog.js';
import { Filter } from '../ui/filter.js';
import { Icon } from '../ui/icon.js';
import { Card, Tabs } from '../ui/page.js';
import { RecordDetails, Summary, Time } from '../ui/record.js';
import { Empty, Forbidden, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { Inline } from '../ui/value.js';
import { RecordAsJob } from './jobstatus.js';

/**
 * @import {Histogram, LogRecord, TopicProps} from '../lib/types.js'
 * @import {Row, Tail} from '../lib/tail.js'
 */

/** @type {Record<string, string>} */
const gapReasons = { retention: 'removed by retention', trim: 'trimmed', compaction: 'removed by compaction', lost: 'lost' };

/** @param {TopicProps} props */
export function RecordsTab({ topic, may }) {
	const write = topic.type === 'log' && html`
		<${Action} label="Write record" kind="primary" icon="plus" permission=${may.write}><${WriteForm} topic=${topic.name} indexed=${topic.settings.key_index === 'true'} /><//>`;
	if (may.read.allowed) return html`<${Records} topic=${topic.name} write=${write} />`;
	return html`<${Card} title="Records" actions=${write}><${Forbidden} permission=${may.read} /><//>`;
}

/** @param {{topic: string, write: unknown}} props */
function Records({ topic, write }) {
	const { key, key64, prefix, header, contains, before, id, live } = useRoute().params;
	const [generation, setGeneration] = useState(0);
	const refresh = () => setGeneration((n) => n + 1);
	useEffect(() => {
		events.addEventListener('changed', refresh);
		return () => events.removeEventListener('changed', refresh);
	}, []);
	const following = live !== undefined && before === undefined;
	const filter = { key, key64, 'key-prefix': prefix, header, contains, 'ignore-case': contains === undefined ? undefined : true };
	const filtered = Object.values(filter).some((value) => value !== undefined);
	// The rows stand still while one of them is open.
	const tail = useTail(topic, { ...filter, before }, following && id === undefined, generation);
	const note = html`
		${following && !tail.stale && html`<span class="live">Live</span>`}
		${!following && (before === undefined ? tail.at && 'newest first' : html`before ${Date.parse(before) ? clock(before) : 'a cursor'}`)}
		${Boolean(tail.data?.skipped) && ` · ${count(tail.data?.skipped ?? 0)} ${filtered ? 'not searched' : 'skipped'}`}`;
	const actions = html`
		${before !== undefined && html`<a class="button" href=${withParams({ before: undefined })}>Newest</a>`}
		${before === undefined && !following && html`<button type="button" class="button" onClick=${refresh}>Refresh</button>`}
		<a class="button" href=${withParams({ live: following ? undefined : '1', before: undefined })}>
			<${Icon} name=${following ? 'pause' : 'play'} />${following ? 'Pause' : 'Live tail'}
		</a>`;
	const flags = { ...filter, key: key64 === undefined ? key : { base64: key64 }, key64: undefined, to: before, follow: following && contains === undefined };
	return html`
		<${Timeline} topic=${topic} before=${before} />
		<div class="toolbar">
			<${Filter} param="contains" label="Value contains" />
			<${Filter} param="key" label="Key" />
			<${Filter} param="prefix" label="Key begins with" />
			<${Filter} param="header" label="Header" placeholder="Header: name=value" onEnter />
			${filtered && html`<a href=${topicLink(topic, 'records', { live, before })}>Clear filters</a>`}
			<div class="actions">${write}</div>
		</div>
		<${Card} title="Records" note=${note} actions=${actions}>
			<${Loaded} from=${tail}>
				${(/** @type {Tail} */ data) => html`
					${recordTable(data, filtered, id)}
					${filtered && !following && html`<p class="pager muted" role="status">${describeScan(data)}</p>`}
					<${Pager} param="before" next=${data.older} labels=${['Newest', filtered ? 'Search further' : 'Older']} />`}
			<//>
		<//>
		<${Command} line=${command('consume', [topic], { last: pageSize, ...flags })} />
		${id !== undefined && html`<${RecordDrawer} topic=${topic} id=${id} />`}`;
}

/** @param {{topic: string, before?: string}} props */
function Timeline({ topic, before }) {
	const { period = 'start' } = useRoute().params;
	const histogram = usePoll((signal) => get(path`topics/${topic}/histogram`, { query: { from: period, steps: 80 }, signal }), [topic, period], 5000);
	const periods = [['start', 'All'], ['24h', '24 h'], ['1h', '1 h'], ['5m', '5 min']].map(([id, label]) => [id, label, withParams({ period: id })]);
	const link = (/** @type {string} */ time) => withParams({ before: time, live: undefined });
	return html`
		<${Card} title="Over time" note="Select a bar to go to its records." actions=${html`<${Tabs} compact tabs=${periods} current=${period} />`}>
			<${Loaded} from=${histogram}>
				${(/** @type {Histogram} */ data) => html`<${HistogramChart} of=${data} link=${link} marker=${Date.parse(before ?? '')} />`}
			<//>
		<//>`;
}

/** Says how far a search got. @param {Tail} tail */
function describeScan({ older, scanned: { records, bytes, to, remaining } }) {
	const searched = `Searched ${plural(records, 'record')} (${size(bytes)})${to ? `, back to ${clock(to)}` : ''}.`;
	return `${searched} ${older ? `${plural(remaining, 'older record')} not searched yet.` : 'There are no older records.'}`;
}

/** @param {Tail} tail @param {boolean} filtered @param {string=} openID */
function recordTable({ rows, older }, filtered, openID) {
	const cell = (/** @type {(record: LogRecord) => any} */ render) => (/** @type {Row} */ row) => row.type === 'record' && render(row);
	const link = (/** @type {LogRecord} */ r) => html`
		<a class="row-link" href=${withParams({ id: r.record_id })} aria-current=${r.record_id === openID ? 'true' : undefined}><${Time} of=${r.append_time} /></a>`;
	const banner = (/** @type {Row} */ row) => {
		if (row.type === 'record') return null;
		const records = row.records === null ? 'Records' : plural(row.records, 'record');
		if (row.type === 'gap') return `Gap: ${records} ${gapReasons[row.reason] ?? `missing (${row.reason})`}`;
		return `${records} ${filtered ? 'not searched' : 'skipped'} to keep up`;
	};
	const empty = filtered
		? html`<${Empty} title="No matching records${older ? ' so far' : ''}">${older ? 'Older records may match.' : 'Try a different filter.'}<//>`
		: html`<${Empty} title="No records">Write a test record, or start the live tail to wait for the first one.<//>`;
	/** @type {import('../ui/table.js').Column<Row>[]} */
	const kafka = [['Partition', cell((r) => r.kafka?.partition), 'number wide'], ['Offset', cell((r) => r.kafka && String(r.kafka.offset)), 'number wide']];
	return table(rows, [
		['Appended', cell(link)],
		...(rows.some((row) => row.type === 'record' && row.kafka) ? kafka : []),
		['Key', cell((r) => html`<${Inline} of=${r.key} limit=${60} />`), 'clip'],
		['Value', cell((r) => html`<${Summary} of=${r} />`), 'fill'],
	], { id: (row) => row.row, banner, empty });
}

/** @param {{topic: string, id: string}} props */
function RecordDrawer({ topic, id }) {
	const record = usePoll((signal) => get(path`topics/${topic}/records/${id}`, { signal }), [topic, id], 0);
	return html`
		<${Dialog} title="Record" kind="drawer" onClose=${() => navigate(withParams({ id: undefined }))}>
			<${Loaded} from=${record}>${(/** @type {LogRecord} */ data) => html`<${RecordDetails} of=${data} />`}<//>
			${record.data && html`<${RecordAsJob} topic=${topic} id=${id} />`}
			<${Command} label="Link to this record" line=${new URL(topicLink(topic, 'records', { id }), location.href).href} />
			<${Command} line=${command('consume', [topic], { id, ...(record.data?.kafka && { json: true, ids: true }) })} />
		<//>`;
}

/** @param {{topic: string, indexed: boolean}} props */
function WriteForm({ topic, indexed }) {
	const [text, setText] = useState('');
	const [value, setValue] = useState('');
	const [headerLines, setHeaderLines] = useState('');
	const query = { key: text || undefined, header: lines(headerLines) };
	const headers = useMemo(idempotencyKey, [text, value, headerLines]);
	// The command reads the value "-" from its input.
	const line = (value === '-' ? 'printf - | ' : '') + command('produce', [topic], { ...query, value });
	return html`
		<${Form} submit="Write" command=${line}
			run=${() => post(path`topics/${topic}/records`, { query, body: value, headers }).then(() => 'Wrote a record')}>
			<${Field} label="Key" value=${text} set=${setText}
				help=${indexed ? 'This topic has a key index, so the record replaces the current value of its key.' : 'Optional. Records with the same key keep their order.'} />
			<${Field} label="Value" value=${value} set=${setValue} rows=${5} placeholder='{"hello": "world"}' />
			<${Field} label="Headers" value=${headerLines} set=${setHeaderLines} rows=${2} help="Optional. One name=value on each line." />
			<p class="muted">All readers, groups and queues of the topic will receive this record.</p>
		<//>`;
}
