import { ApiError, path, post, request } from '../lib/api.js';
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
			<${Action} label="New token" title="Another token for ${e.name}" permission=${me.permissions.manage_access}><${TokenForm} name=${e.name} /><//>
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

/** @param {string} name @param {string} token */
const showToken = (name, token) => html`
	<${Notice} tone="ok" title="Copy the token of ${name} now. It is not shown again." />
	<${Command} label="Token" line=${token} />`;

/** @param {{name: string}} props */
function TokenForm({ name }) {
	const [token, setToken] = useState('');
	if (token) return showToken(name, token);
	return html`
		<${Form} submit="Issue token" command=${command('access create', [name])}
			run=${() => post(path`access/identities/${name}`, { json: {} }).then((issued) => setToken(issued.token))}>
			<p>The identity keeps its rules, its roles and its other tokens.</p>
		<//>`;
}

export function IdentityForm() {
	const [name, setName] = useState('');
	const [ruleLines, setRuleLines] = useState('');
	const [roleNames, setRoleNames] = useState('');
	const [tenantName, setTenantName] = useState('');
	const [token, setToken] = useState('');
	const [allow, roles, tenant] = [lines(ruleLines), lines(roleNames.replaceAll(',', '\n')), tenantName || undefined];
	if (token) return showToken(name, token);
	async function run() {
		// Without the condition, the request would replace the permissions of an existing identity.
		const options = { json: { allow, roles, tenant }, headers: { 'If-None-Match': '*' } };
		const created = await post(path`access/identities/${name}`, options).catch((/** @type {ApiError} */ error) => {
			const hint = 'choose another name; to give it another token, use New token in its row';
			throw error.status === 412 ? new ApiError(412, { detail: `an identity named ${name} already exists, and was not changed`, hint }) : error;
		});
		setToken(created.token);
	}
	return html`
		<${Form} submit="Create" ready=${name !== ''} run=${run}
			command=${command('access create', [name || 'NAME'], { allow, role: roles, tenant, 'if-absent': true })}>
			<${Field} label="Name" value=${name} set=${setName} />
			<${Field} label="Rules" value=${ruleLines} set=${setRuleLines} rows=${3} placeholder="read,write:orders.*"
				help="One on each line. The permissions are read, write, share and manage." />
			<${Field} label="Roles" value=${roleNames} set=${setRoleNames} placeholder="monitor" help="Optional, separated by commas." />
			<${Field} label="Tenant" value=${tenantName} set=${setTenantName} help="Optional." />
		<//>`;
}
