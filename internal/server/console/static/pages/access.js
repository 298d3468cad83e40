// Identities, roles, tenants and the topics that tenants share.
import { list } from '../lib/api.js';
import { usePoll } from '../lib/poll.js';
import { topicLink, useRoute } from '../lib/router.js';
import { useSession } from '../lib/session.js';
import { html } from '../lib/view.js';
import { Action } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Card, Header, Tabs } from '../ui/page.js';
import { Empty, Forbidden, Loaded, Notice } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { identityColumns, IdentityForm, roleColumns } from './identities.js';
import { tenantColumns, TenantForm } from './tenants.js';

/** @import {Identity} from '../lib/types.js' */

/**
 * @type {{id: string, label: string, route: string, command: string, help: string,
 *   columns: (me: Identity) => import('../ui/table.js').Column<any>[]}[]}
 */
const views = [
	{
		id: 'identities', label: 'Identities', route: 'access/identities', command: 'quire access list', columns: identityColumns,
		help: 'An identity is a program or a person, with tokens and rules.',
	},
	{
		id: 'roles', label: 'Roles', route: 'access/roles', command: 'quire access list', columns: roleColumns,
		help: 'A role is a set of rules that identities share. The roles admin, monitor and backup are built in.',
	},
	{
		id: 'tenants', label: 'Tenants', route: 'tenants', command: 'quire tenant list', columns: tenantColumns,
		help: 'A tenant is a team or customer with its own topics, identities and quotas.',
	},
	{
		id: 'shares', label: 'Shared topics', route: 'access/shares', command: 'quire tenant shares',
		columns: () => [['Topic', (s) => html`<a href=${topicLink(s.topic)}>${s.topic}</a>`], ['Readable by tenant', (s) => s.reader, 'fill']],
		help: 'A tenant can let another tenant read one of its topics.',
	},
];

export function AccessPage() {
	const { me } = useSession();
	const { tab = 'identities' } = useRoute().params;
	const view = views.find((v) => v.id === tab);
	const { manage_access: manage, administer } = me.permissions;
	return html`
		<${Header} title="Access" lead=${html`Permissions and quotas. To keep them in git, use <code>quire access export</code>.`}>
			${tab === 'identities' && html`<${Action} label="Create identity" kind="primary" icon="plus" permission=${manage}><${IdentityForm} /><//>`}
			${tab === 'tenants' && html`<${Action} label="Create tenant" kind="primary" icon="plus" permission=${administer}><${TenantForm} /><//>`}
		<//>
		${!me.login_required && html`
			<${Notice} tone="warning" title="This broker requires no login">
				<p>Rules and quotas apply once it listens on an address other than loopback, or runs with <code>--secure</code>.</p>
			<//>`}
		<${Tabs} tabs=${views.map((v) => [v.id, v.label, `#/access?tab=${v.id}`])} current=${tab} />
		${view && (manage.allowed || tab === 'tenants' ? html`<${AccessList} key=${tab} view=${view} />` : html`<${Card}><${Forbidden} permission=${manage} /><//>`)}
		${view && html`<${Command} line=${view.command} />`}`;
}

/** @param {{view: (typeof views)[number]}} props */
function AccessList({ view: { id, label, route, columns, help } }) {
	const { me } = useSession();
	const { prefix, from } = useRoute().params;
	const page = usePoll((signal) => list(route, { query: { prefix, from, max: 50 }, signal }), [route, prefix, from], 5000);
	const empty = html`<${Empty} title="No ${prefix ? 'matching ' : ''}${label.toLowerCase()}">${help}<//>`;
	return html`
		${id !== 'shares' && html`<div class="toolbar"><${Filter} param="prefix" label="Name begins with" /></div>`}
		<${Card}>
			<${Loaded} from=${page}>
				${(/** @type {import('../lib/api.js').Page<any>} */ { items, next }) => html`
					${table(items, columns(me), { id: (row) => row.name ?? JSON.stringify(row), empty })}<${Pager} next=${next} />`}
			<//>
		<//>`;
}
