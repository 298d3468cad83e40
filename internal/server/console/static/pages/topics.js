import { list, path, request } from '../lib/api.js';
import { count, size } from '../lib/format.js';
import { useDebounced, usePoll } from '../lib/poll.js';
import { navigate, topicLink, useRoute } from '../lib/router.js';
import { usePermissions, useSession } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Badge, Bar, Card, Header } from '../ui/page.js';
import { Empty, Loaded, Notice } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';

/** @import {Identity, TopicLoad, TopicRow} from '../lib/types.js' */

export function TopicsPage() {
	const { me } = useSession();
	const { prefix, search, from } = useRoute().params;
	const page = usePoll((signal) => list('topics', { query: { prefix, search, from, max: 50, stats: true }, signal }), [prefix, search, from], 3000);
	const empty = prefix || search ? html`<${Empty} title="No matching topics">Try a shorter part of the name.<//>` : noTopics(me);
	return html`
		<${Header} title="Topics" lead="A topic is a log, a cache or a set of counters.">
			<${Action} label="Create topic" kind="primary" icon="plus"><${CreateForm} /><//>
		<//>
		<div class="toolbar"><${Filter} param="search" label="Name contains" /><${Filter} param="prefix" label="Name begins with" /></div>
		<${Card}>
			<${Loaded} from=${page}>
				${(/** @type {import('../lib/api.js').Page<TopicRow>} */ { items, next }) => html`
					${table(items, [
						['Name', nameCell, 'fill'],
						['Type', (t) => html`<${Badge}>${t.type}<//>`],
						['Ranges', (t) => html`<a href=${topicLink(t.name, 'ranges')}>${count(t.ranges)}</a>`, 'number wide'],
						['Records', (t) => count(t.records), 'number'],
						['Size', (t) => size(t.bytes), 'number wide'],
						['Writes', writesCell(items), 'number wide'],
					], { id: (t) => t.name, empty })}
					<${Pager} next=${next} />`}
			<//>
		<//>
		<${Command} line="quire topic list" />`;
}

/** @param {Identity} me */
const noTopics = (me) =>
	me.permissions.administer.allowed
		? html`<${Empty} title="No topics yet">Create a topic, or run <code>quire demo --console</code> to explore live data.<//>`
		: html`<${Empty} title="No topics that you may see">The list covers only the topics on which you have a permission.<//>`;

/** @param {{name: string, stale?: boolean}} topic */
const nameCell = ({ name, stale }) => html`
	<a class="row-link" href=${topicLink(name)}>${name}</a>
	${stale && html`<span class="badge warning" title="A leader did not respond, so these figures may be out of date.">stale</span>`}`;

/** @param {(TopicRow | TopicLoad)[]} topics */
function writesCell(topics) {
	const max = Math.max(...topics.map((t) => Number(t.bytes_per_second)));
	return (/** @type {TopicRow | TopicLoad} */ t) => html`${size(t.bytes_per_second)}/s<${Bar} value=${Number(t.bytes_per_second)} max=${max} />`;
}

/** Renders topics for the overview. @param {TopicLoad[]} loads @param {Identity} me */
export const topicSummary = (loads, me) =>
	table(loads, [
		['Name', (t) => nameCell({ name: t.topic, stale: t.stale }), 'fill'],
		['Writes', writesCell(loads), 'number'],
	], { id: (t) => t.topic, empty: noTopics(me) });

function CreateForm() {
	const [name, setName] = useState('');
	const [type, setType] = useState('log');
	const [age, setAge] = useState('');
	const manage = usePermissions(useDebounced(name)).data?.manage;
	const retention = (type !== 'counter' && age) || undefined;
	async function run() {
		const options = { json: { type, settings: { retention_age: retention } }, headers: { 'If-None-Match': '*' } };
		const created = await request('PUT', path`topics/${name}`, options).catch((error) => {
			throw error.status === 412 ? Object.assign(error, { message: `a topic named ${name} already exists`, hint: 'choose another name' }) : error;
		});
		navigate(topicLink(created.name));
		return `Created ${created.name}`;
	}
	return html`
		<${Form} submit="Create" run=${run} ready=${!/^\.{0,2}$/.test(name) && manage?.allowed !== false}
			command=${command('topic create', [name || 'NAME'], { type: type !== 'log' && type, 'retention-age': retention })}>
			<${Field} label="Name" value=${name} set=${setName} placeholder="orders" />
			<${Field} label="Type" value=${type} set=${setType} options=${[
				['log', 'Log: records for streams, groups and queues'],
				['cache', 'Cache: the latest value of each key'],
				['counter', 'Counter: a sum for each key'],
			]} />
			${type !== 'counter' && html`<${Field} label="Keep records for" value=${age} set=${setAge} placeholder="7d" help="Leave it empty to keep everything." />`}
			${manage?.allowed === false && html`<${Notice} tone="warning" title="Needs ${manage.needs}" />`}
		<//>`;
}
