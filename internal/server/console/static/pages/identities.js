import { path, post, request } from '../lib/api.js';
import { plural } from '../lib/format.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form, lines } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Badge } from '../ui/page.js';
import { Notice } from '../ui/states.js';
import { describeQuota } from './tenants.js';

/**
 * @import {Column} from '../ui/table.js'
 * @typedef {{name: string, roles?: string[], allow?: string[], tokens?: {id: string, expires?: string, used?: string}[],
 *   external?: boolean, tenant?: string, tenant_admin?: boolean, quota?: import('./tenants.js').Quota}} Entry
 */

/** @param {Entry} entry */
const rules = ({ roles = [], allow = [], tenant_admin: admin }) => html`
	<div class="links">
		${[...roles, ...(admin ? ['tenant admin'] : [])].map((role) => html`<${Badge} tone="accent">${role}<//>`)}
		${allow.map((rule) => html`<code>${rule}</code>`)}
	</div>`;

/** @param {Entry} entry */
const tokens = ({ tokens: all = [], external }) => html`
	${external && html`<div class="muted">certificate or OIDC</div>`}
	${all.map((t) => html`
		<div><code>${t.id}</code> <small>${t.used ? `used ${t.used.slice(0, 10)}` : 'unused'}${t.expires && `, expires ${t.expires.slice(0, 10)}`}</small></div>`)}`;

/** @param {import('../lib/types.js').Identity} me @returns {Column<Entry>[]} */
export const identityColumns = (me) => [
	['Name', (e) => html`<strong>${e.name}</strong>`, 'clip'],
	['Tenant', (e) => e.tenant ?? 'default', 'wide'],
	['Roles and rules', rules, 'wrap'],
	['Quotas', (e) => describeQuota(e.quota), 'wide'],
	['Tokens', tokens, 'wide'],
	['', (e) => html`
		<div class="actions">
			<${Action} label="Revoke" title="Revoke access of ${e.name}" kind="danger" permission=${me.permissions.manage_access}><${RevokeForm} entry=${e} /><//>
		</div>`],
];

/** @returns {Column<Entry>[]} */
export const roleColumns = () => [['Name', (e) => html`<strong>${e.name}</strong>`], ['Rules', rules, 'wrap']];

/** @param {{entry: Entry}} props */
function RevokeForm({ entry: { name, tokens: all = [] } }) {
	const [id, setID] = useState('');
	const route = id ? path`access/identities/${name}/tokens/${id}` : path`access/identities/${name}`;
	return html`
		<${Form} submit="Revoke" confirm=${name} command=${command('access revoke', id ? [name, id] : [name])}
			loses=${id ? 'Clients that use this token are disconnected.' : `The identity, its rules and ${plural(all.length, 'token')} are deleted, and its clients are disconnected.`}
			run=${() => request('DELETE', route).then(() => (id ? 'Revoked the token' : `Deleted ${name}`))}>
			<${Field} label="What to revoke" value=${id} set=${setID} options=${[['', 'The whole identity'], ...all.map((t) => [t.id, `Token ${t.id}`])]} />
		<//>`;
}

export function IdentityForm() {
	const [name, setName] = useState('');
	const [ruleLines, setRuleLines] = useState('');
	const [roleNames, setRoleNames] = useState('');
	const [tenantName, setTenantName] = useState('');
	const [token, setToken] = useState('');
	const [allow, roles, tenant] = [lines(ruleLines), lines(roleNames.replaceAll(',', '\n')), tenantName || undefined];
	if (token) {
		return html`
			<${Notice} tone="ok" title="Copy the token of ${name} now. It is not shown again." />
			<${Command} label="Token" line=${token} />`;
	}
	return html`
		<${Form} submit="Create" ready=${name !== ''} command=${command('access create', [name || 'NAME'], { allow, role: roles, tenant })}
			run=${() => post(path`access/identities/${name}`, { json: { allow, roles, tenant } }).then((created) => setToken(created.token))}>
			<${Field} label="Name" value=${name} set=${setName} help="An identity that exists gets another token." />
			<${Field} label="Rules" value=${ruleLines} set=${setRuleLines} rows=${3} placeholder="read,write:orders.*"
				help="One on each line. The permissions are read, write, share and manage." />
			<${Field} label="Roles" value=${roleNames} set=${setRoleNames} placeholder="monitor" help="Optional, separated by commas." />
			<${Field} label="Tenant" value=${tenantName} set=${setTenantName} help="Optional." />
		<//>`;
}
