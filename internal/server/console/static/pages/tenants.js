import { path, request } from '../lib/api.js';
import { count, size } from '../lib/format.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Bar } from '../ui/page.js';

/**
 * @import {Int} from '../lib/json.js'
 * @typedef {Record<string, Int>} Quota
 * @typedef {{name: string, quota?: Quota, topics: Int, stored_bytes: Int}} Tenant
 */

/** @param {Quota} quota */
export function describeQuota(quota = {}) {
	const format = (/** @type {[string, Int]} */ [name, limit]) =>
		html`<div><span class="muted">${name}</span> ${/storage|bytes/.test(name) ? size(limit) : count(limit)}${/^(read|write)/.test(name) && '/s'}</div>`;
	const entries = Object.entries(quota);
	return entries.length > 0 ? entries.map(format) : html`<span class="faint">none</span>`;
}

/** @param {Tenant} tenant */
function storage({ stored_bytes: stored, quota }) {
	const used = Number(stored) / Number(quota?.storage);
	return html`${size(stored)}${quota?.storage && html`<${Bar} value=${Math.min(used, 1)} max=${1} tone=${used > 0.9 ? 'critical' : ''} />`}`;
}

/** @param {import('../lib/types.js').Identity} me @returns {import('../ui/table.js').Column<Tenant>[]} */
export const tenantColumns = (me) => [
	['Name', (t) => html`<strong>${t.name}</strong>`],
	['Quotas', (t) => describeQuota(t.quota), 'wrap'],
	['Topics', (t) => count(t.topics), 'number wide'],
	['Stored', storage, 'number'],
	['', ({ name }) => name !== 'default' && html`
		<div class="actions">
			<${Action} label="Delete" title="Delete ${name}" kind="danger" permission=${me.permissions.administer}>
				<${Form} submit="Delete tenant" command=${command('tenant delete', [name])}
					loses="The tenant and its quotas are lost. Only a tenant without topics and identities can be deleted."
					run=${() => request('DELETE', path`tenants/${name}`).then(() => `Deleted ${name}`)} />
			<//>
		</div>`],
];

export function TenantForm() {
	const [name, setName] = useState('');
	const [gibibytes, setGibibytes] = useState('');
	const quota = gibibytes ? { storage: Number(gibibytes) * 2 ** 30 } : undefined;
	return html`
		<${Form} submit="Create" ready=${name !== '' && /^\d{0,6}$/.test(gibibytes)}
			command=${command('tenant create', [name || 'NAME', ...(gibibytes ? [`storage=${gibibytes}GiB`] : [])])}
			run=${() => request('PUT', path`tenants/${name}`, { json: { quota } }).then(() => `Created ${name}`)}>
			<${Field} label="Name" value=${name} set=${setName} />
			<${Field} label="Storage quota in GiB" value=${gibibytes} set=${setGibibytes} help="A whole number. Leave it empty for no limit." />
		<//>`;
}
