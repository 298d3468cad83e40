import { get } from '../lib/api.js';
import { count, duration, plural } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { lagThreshold } from '../lib/problems.js';
import { topicLink } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Command } from '../ui/command.js';
import { Diagnosis } from '../ui/diagnosis.js';
import { HistoryChart } from '../ui/history.js';
import { Badge, Card, Header, Stat } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';
import { Inline } from '../ui/value.js';
import { KafkaReset, Partitions } from './kafkagroup.js';
import { ReaderActions, readerRoute } from './readeractions.js';
import { lagRecords, secondsCell } from './readers.js';

/** @import {Group, HistoryPoint} from '../lib/types.js' */

/** @param {Group} g */
const offsetsNote = ({ uncommitted_partitions: n }) => (n ? `no offset in ${plural(n, 'partition')}` : 'every partition has an offset');

/** @param {Group | HistoryPoint} of */
const lagOf = (of) => [Number(of.lag_records)];

/** @param {{topic: string, name: string, kafka?: boolean}} props */
export function GroupPage({ topic, name, kafka }) {
	const reader = { topic, kind: kafka ? 'kafka-group' : 'group', name };
	/** @type {import('../lib/poll.js').Polled<Group>} */
	const group = usePoll((signal) => get(readerRoute(reader), { signal }), [topic, name, kafka], 1000);
	const may = usePermissions(topic).data;
	const render = (/** @type {Group} */ g) => html`
		<div class="stats">
			<${Stat} label="Lag" value=${lagRecords(g)} note=${g.estimated ? 'records, estimated' : 'records not yet committed'} />
			<${Stat} label="Behind" value=${duration(g.lag_seconds)} note="age of the oldest of them" tone=${g.lag_seconds >= lagThreshold ? 'warning' : ''} />
			<${Stat} label="Members" value=${count(g.members.length)} note="share the topic's ${kafka ? 'partitions' : 'keys'}" />
			${kafka && html`<${Stat} label="State" value=${g.state?.endsWith('Rebalance') ? 'Rebalancing' : g.state} note=${offsetsNote(g)} />`}
		</div>
		<div class="columns">
			<${HistoryChart} title="Lag over time" route=${readerRoute(reader)} names=${['Records']} live=${group} measure=${lagOf} pick=${lagOf} />
			<${Diagnosis} ...${reader} seconds=${g.lag_seconds} />
		</div>
		${g.partitions && html`<${Partitions} of=${g.partitions} />`}
		<${Card} title="Members">
			${table(g.members.map((member, i) => ({ ...member, i })), [
				['Name', (m) => html`<${Inline} of=${m.member} />`, 'fill'],
				[kafka ? 'Partitions' : 'Parts', (m) => count(m.parts), 'number wide'],
				['Lag', lagRecords, 'number'],
				['Behind', secondsCell(g.members), 'number'],
			], {
				id: (m) => m.i, // names need not be unique
				empty: html`<${Empty} title="No members">The group keeps its position. Start the application that reads it.<//>`,
			})}
		<//>`;
	return html`
		<${Header} title=${name} crumbs=${[['Groups', '#/groups']]} badges=${group.data?.paused && html`<${Badge} tone="warning">paused<//>`}
			lead=${html`${kafka ? 'Kafka consumer group' : 'Consumer group'} of <a href=${topicLink(topic)}>${topic}</a>`}>
			${may && group.data?.partitions && html`<${KafkaReset} reader=${reader} partitions=${group.data.partitions} permission=${may.share} />`}
			${!kafka && may && group.data && html`<${ReaderActions} reader=${reader} paused=${group.data.paused} permission=${may.manage} />`}
		<//>
		<${Loaded} from=${group}>${render}<//>
		<${Command} line=${command('group describe', [topic, name], { kafka })} />`;
}
