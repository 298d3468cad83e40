import { get, path, post } from '../lib/api.js';
import { clock, count, duration, plural, rate, size, writeRate } from '../lib/format.js';
import { share } from '../lib/lineage.js';
import { usePoll } from '../lib/poll.js';
import { topicLink, useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { keyParameter } from '../lib/text.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Badge, Card, Facts, Tabs } from '../ui/page.js';
import { RangeMap } from '../ui/rangemap.js';
import { Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { Inline } from '../ui/value.js';

/** @import {Histogram, Range, Topic, TopicProps} from '../lib/types.js' */

const pageSize = 50;

/** @type {Record<string, string>} */
const origins = { created: 'created with the topic', split: 'split', 'load-split': 'split by load', merge: 'merged' };

/** @param {Topic} topic */
export const activeRanges = (topic) => topic.ranges.filter((r) => r.children.length === 0);

/** @param {TopicProps} props */
export function RangesTab({ topic, may }) {
	const { period = 'start', range: selected, from = '0' } = useRoute().params;
	// The description is read first, so that the histogram covers every range in it.
	const history = usePoll(
		async (signal) => {
			/** @type {Topic} */
			const described = await get(path`topics/${topic.name}`, { query: { segments: 'false' }, signal });
			const steps = Math.max(Math.min(Math.floor(4000 / described.ranges.length), 36), 4);
			const query = { from: period, steps, by: 'range' };
			const histogram = may.read.allowed ? await get(path`topics/${topic.name}/histogram`, { query, signal }) : noLoad(described);
			return { topic: described, histogram };
		},
		[topic.name, period],
	);
	const active = activeRanges(topic).sort((a, b) => (a.partition ?? 0) - (b.partition ?? 0) || (a.first_position < b.first_position ? -1 : 1));
	const offset = Number(from) || 0;
	const chosen = topic.ranges.find((r) => String(r.id) === selected);
	const splitRate = Number(topic.settings.split_rate);
	const periods = [['start', 'All'], ['24h', '24 h'], ['1h', '1 h'], ['5m', '5 min']].map(([id, label]) => [id, label, withParams({ period: id })]);
	const partitioned = Number(topic.settings.partitions) > 0;
	const splits = splitRate > 0 ? `A range splits when it receives ${size(splitRate)}/s.` : 'Automatic splits are off.';
	const reshape = html`
		<${Action} label="Split" title="Split a range" permission=${may.manage}><${SplitForm} topic=${topic.name} /><//>
		<${Action} label="Merge" title="Merge two ranges" permission=${may.manage}>
			<${Form} submit="Merge" command=${command('topic merge', [topic.name])}
				run=${() => post(path`topics/${topic.name}/merge`).then(() => 'Merged two ranges')}>
				<p>Merges the smallest pair of adjacent ranges. Records keep their order, and cursors stay valid.</p>
			<//>
		<//>`;
	const actions = html`<${Tabs} compact tabs=${periods} current=${period} />${!partitioned && reshape}`;
	return html`
		<${Card} title="Key space over time" actions=${actions}
			note=${partitioned ? 'Each active range is a Kafka partition, and splits only when partitions are added.' : splits}>
			<${Loaded} from=${history}>
				${(/** @type {object} */ data) => html`<${RangeMap} ...${data} whole=${period === 'start'} selected=${selected} />`}
			<//>
		<//>
		${chosen && html`<${RangeDetails} range=${chosen} />`}
		<${Card} title="Active ranges" note=${plural(active.length, 'range')}>
			${table(active.slice(offset, offset + pageSize), [
				['Range', (r) => html`<a class="row-link" href=${withParams({ range: String(r.id) })} aria-current=${r === chosen ? 'true' : undefined}>${r.id}</a>`],
				partitioned ? ['Partition', (r) => String(active.indexOf(r)), 'number'] : ['Origin', describeOrigin, 'wide'],
				['Leader', (r) => r.leader],
				['Hot key', (r) => r.hot_key && html`<${HotKey} topic=${topic.name} range=${r} />`, 'fill'],
				['Key space', (r) => `${rate(100 * share(r))}%`, 'number wide'],
				['Records', (r) => count(r.records), 'number wide'],
				['Size', (r) => size(r.bytes), 'number wide'],
				['Writes', writeRate, 'number'],
			], { id: (r) => r.id })}
			<${Pager} next=${offset + pageSize < active.length ? String(offset + pageSize) : undefined} />
		<//>
		<${Command} line=${command('topic describe', [topic.name])} />`;
}

/** Returns a histogram without counts, for a user who may not read the topic. @param {Topic} topic @returns {Histogram} */
const noLoad = (topic) => ({ from: topic.created, to: new Date().toISOString(), step_us: 1, counts: [] });

/** @param {Range} range */
const describeOrigin = ({ origin = '', parents }) => (origins[origin] ?? origin) + (parents.length > 0 ? ` from ${parents.join(' and ')}` : '');

/** @param {{topic: string, range: Range}} props */
const HotKey = ({ topic, range: { hot_key: key = null, hot_percent: percent } }) => html`
	<a href=${topicLink(topic, 'records', keyParameter(key))}><${Inline} of=${key} /></a><${Badge} tone="warning">${percent}% of writes<//>`;

/** @param {{range: Range}} props */
function RangeDetails({ range: r }) {
	const links = (/** @type {Range['parents']} */ ids) =>
		ids.length > 0 && html`<span class="links">${ids.map((id) => html`<a href=${withParams({ range: String(id) })}>Range ${id}</a>`)}</span>`;
	const lived = r.created && r.ended && `, after ${duration((Date.parse(r.ended) - Date.parse(r.created)) / 1000)}`;
	return html`
		<${Card} title="Range ${r.id}" note=${r.children.length > 0 ? 'retired; its records can still be read' : 'active'}
			actions=${html`<a href=${withParams({ range: undefined })}>Clear selection</a>`}>
			<${Facts} of=${[
				['Key positions', html`<code>${r.first_position}</code> to <code>${r.last_position}</code> (${rate(100 * share(r))}%)`],
				['Began', r.created && `${clock(r.created)}, ${describeOrigin(r)}`],
				['Ended', r.ended && `${clock(r.ended)}${lived ?? ''}`],
				['Parents', links(r.parents)],
				['Children', links(r.children)],
				['Holds', `${plural(r.records, 'record')}, ${size(r.bytes)}`],
				['Leader', r.leader && `${r.leader}, epoch ${r.epoch}`],
			]} />
		<//>`;
}

/** @param {{topic: string}} props */
function SplitForm({ topic }) {
	const [text, setText] = useState('');
	const key = text || undefined;
	return html`
		<${Form} submit="Split" command=${command('topic split', [topic], { 'at-key': key })}
			run=${() => post(path`topics/${topic}/split`, { query: { key } }).then(() => 'Split a range')}>
			<p>Records keep their order, and cursors stay valid. A manual split is not merged automatically.</p>
			<${Field} label="At key" value=${text} set=${setText} help="Leave it empty to split the largest range in half." />
		<//>`;
}
