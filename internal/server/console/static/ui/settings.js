import { request } from '../lib/api.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from './action.js';
import { table } from './table.js';

/**
 * Where settings are changed: the route, and the subcommand with its arguments.
 * @typedef {{route: string, subcommand: string, args: string[]}} Target
 */

/** Settings whose change can delete records. */
const retention = /^retention-/;
const fixed = 'key-index';

/** Lists the settings of a topic or queue. @param {{values: Record<string, string>, target: Target, permission: import('../lib/types.js').Permission}} props */
export function Settings({ values, target, permission }) {
	const rows = Object.entries(values).map(([name, value]) => ({ name: name.replaceAll('_', '-'), value }));
	const change = (/** @type {{name: string, value: string}} */ row) => row.name !== fixed && html`
		<div class="actions">
			<${Action} label="Change" title="Change ${row.name}" permission=${permission}><${SettingForm} ...${row} target=${target} /><//>
		</div>`;
	return table(rows, [['Setting', (row) => row.name], ['Value', (row) => html`<code>${row.value}</code>`, 'fill'], ['', change]], { id: (row) => row.name });
}

/** @param {{name: string, value: string, target: Target}} props */
function SettingForm({ name, value, target: { route, subcommand, args } }) {
	const [text, setText] = useState(value);
	return html`
		<${Form} submit="Save" ready=${text !== '' && text !== value} command=${command(subcommand, [...args, `${name}=${text}`])}
			loses=${retention.test(name) && 'A lower limit permanently deletes the records that exceed it.'}
			run=${() => request('PATCH', route, { json: { settings: { [name]: text } } }).then(() => `Changed ${name}`)}>
			<${Field} label=${name} value=${text} set=${setText} />
		<//>`;
}
