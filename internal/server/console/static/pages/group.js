import { get } from '../lib/api.js';
import { count, duration, rate } from '../lib/format.js';
import { usePoll, useSamples } from '../lib/poll.js';
import { lagThreshold } from '../lib/problems.js';
import { topicLink } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { LineChart } from '../ui/chart.js';
import { Command } from '../ui/command.js';
import { Badge, Card, Header, Stat } from '../ui/page.js';
import { Diagnosis } from '../ui/problem.js';
import { Empty, Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';
import { ReaderActions, readerRoute } from './readeractions.js';
import { lagRecords, secondsCell } from './readers.js';

/** @import {Group} from '../lib/types.js' */

/** @param {{topic: string, name: string}} props */
export function GroupPage({ topic, name }) {
	const reader = { topic, kind: 'group', name };
	/** @type {import('../lib/poll.js').Polled<Group>} */
	const group = usePoll((signal) => get(readerRoute(reader), { signal }), [topic, name], 1000);
	const samples = useSamples(group, (g) => [Number(g.lag_records)]);
	const may = usePermissions(topic).data;
	const render = (/** @type {Group} */ g) => html`
		<div class="stats">
			<${Stat} label="Lag" value=${lagRecords(g)} note=${g.estimated ? 'records, estimated' : 'records not yet committed'} />
			<${Stat} label="Behind" value=${duration(g.lag_seconds)} note="age of the oldest of them" tone=${g.lag_seconds >= lagThreshold ? 'warning' : ''} />
			<${Stat} label="Members" value=${count(g.members.length)} note="share the topic's keys" />
		</div>
		<div class="columns">
			<${Card} title="Lag over time"><${LineChart} samples=${samples} names=${['Records']} format=${rate} /><//>
			<${Diagnosis} ...${reader} seconds=${g.lag_seconds} />
		</div>
		<${Card} title="Members">
			${table(g.members.map((member, i) => ({ ...member, i })), [
				['Name', (m) => m.member, 'fill'],
				['Parts', (m) => count(m.parts), 'number wide'],
				['Lag', lagRecords, 'number'],
				['Behind', secondsCell(g.members), 'number'],
			], {
				id: (m) => m.i, // names need not be unique
				empty: html`<${Empty} title="No members">The group keeps its position. Start the application that reads it.<//>`,
			})}
		<//>`;
	return html`
		<${Header} title=${name} crumbs=${[['Groups', '#/groups']]} badges=${group.data?.paused && html`<${Badge} tone="warning">paused<//>`}
			lead=${html`Consumer group of <a href=${topicLink(topic)}>${topic}</a>`}>
			${may && group.data && html`<${ReaderActions} reader=${reader} paused=${group.data.paused} permission=${may.manage} />`}
		<//>
		<${Loaded} from=${group}>${render}<//>
		<${Command} line=${command('group describe', [topic, name])} />`;
}
