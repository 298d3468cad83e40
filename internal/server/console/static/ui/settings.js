import { get, request } from '../lib/api.js';
import { sentence, size } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from './action.js';
import { Loaded } from './states.js';
import { table } from './table.js';

/**
 * Where settings are changed: the route, and the subcommand with its arguments.
 * @typedef {{route: string, subcommand: string, args: string[]}} Target
 * @typedef {import('../lib/types.js').Setting & {value: string}} Row
 */

/** Settings whose change can delete records. */
const retention = /^retention-/;
/** Returns what a change of a setting can cost. @param {string} name @param {string} value */
function consequence(name, value) {
	if (name === 'partitions' && Number(value) > 0) return 'Kafka producers will move keys to other partitions. Partitions cannot be removed again.';
	return retention.test(name) && 'A lower limit permanently deletes the records that exceed it.';
}

/** Formats a value with its unit. The broker gives sizes in bytes, and durations with their unit. @param {string} value @param {string=} unit */
function withUnit(value, unit) {
	if (!unit?.startsWith('bytes') || !/^[1-9]\d*$/.test(value)) return value;
	return size(value).replace('.0 ', ' ') + (unit === 'bytes' ? '' : '/s');
}

/**
 * Lists the settings of a topic or queue, with the broker's explanations.
 * @param {{of: 'topic' | 'queue', values: Record<string, string>, target: Target, permission: import('../lib/types.js').Permission}} props
 */
export function Settings({ of, values, target, permission }) {
	const reference = usePoll((signal) => get('settings', { signal }), [], 60_000);
	const change = (/** @type {Row} */ row) => row.name !== 'key-index' && html`
		<div class="actions">
			<${Action} label="Change" title="Change ${row.name}" permission=${permission}><${SettingForm} row=${row} target=${target} /><//>
		</div>`;
	const render = (/** @type {Record<typeof of, import('../lib/types.js').Setting[]>} */ tables) =>
		table(tables[of].map((setting) => ({ ...setting, value: values[setting.name.replaceAll('-', '_')] ?? setting.default })), [
			['Setting', (row) => row.name],
			['Value', (row) => html`<code title=${row.value}>${withUnit(row.value, row.unit)}</code>`],
			['Meaning', (row) => html`<span class="muted">${sentence(row.meaning)}</span>`, 'wrap'],
			['', change],
		], { id: (row) => row.name });
	return html`<${Loaded} from=${reference}>${render}<//>`;
}

/** @param {{row: Row, target: Target}} props */
function SettingForm({ row: { name, value, meaning, allowed, default: standard, unit }, target: { route, subcommand, args } }) {
	const [text, setText] = useState(value);
	const units = unit === 'duration' ? ', with the unit ms, s, m, h or d' : '';
	return html`
		<${Form} submit="Save" ready=${text !== '' && text !== value} command=${command(subcommand, [...args, `${name}=${text}`])}
			loses=${consequence(name, value)}
			run=${() => request('PATCH', route, { json: { settings: { [name]: text } } }).then(() => `Changed ${name}`)}>
			<p>${sentence(meaning)}</p>
			<${Field} label=${name} value=${text} set=${setText} help="Allowed: ${allowed}${units}. The default is ${withUnit(standard, unit)}." />
		<//>`;
}
