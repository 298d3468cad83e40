import { list, path, request } from '../lib/api.js';
import { relative, sentence } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { topicLink, useRoute, withParams } from '../lib/router.js';
import { useSession } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Badge, Card, Header, Tabs } from '../ui/page.js';
import { Empty, Forbidden, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';

/**
 * @typedef {{type: string, id: string, node: string, protocol: string, identity?: string, address: string, name?: string,
 *   library?: string, connected: string, reads?: string[], writes?: string[], consumes?: string[], more_topics?: boolean,
 *   error?: string}} Client
 */

export function ClientsPage() {
	const { monitor } = useSession().me.permissions;
	const { identity, topic, protocol } = useRoute().params;
	const protocols = [[undefined, 'All'], ['native', 'Native'], ['http', 'HTTP'], ['redis', 'Redis']];
	return html`
		<${Header} title="Clients" lead="The open connections of all nodes." />
		${monitor.allowed && html`
			<div class="toolbar">
				<${Filter} param="identity" label="Identity" onEnter />
				<${Filter} param="topic" label="Topic" onEnter />
				<div class="actions">
					<${Tabs} compact current=${protocol} tabs=${protocols.map(([id, label]) => [id, label, withParams({ protocol: id, from: undefined })])} />
				</div>
			</div>`}
		<${Card}>${monitor.allowed ? html`<${ClientList} filter=${{ identity, topic, protocol }} />` : html`<${Forbidden} permission=${monitor} />`}<//>
		<${Command} line=${command('cluster clients', [], { identity, topic, protocol })} />`;
}

/** @param {{filter: import('../lib/api.js').Query}} props */
function ClientList({ filter }) {
	const { administer } = useSession().me.permissions;
	const { from } = useRoute().params;
	const page = usePoll((signal) => list('cluster/clients', { query: { ...filter, from, max: 50 }, signal }), [filter, from], 3000);
	const close = (/** @type {Client} */ c) => html`
		<div class="actions">
			<${Action} label="Disconnect" title="Disconnect ${c.name || c.address}" kind="danger" permission=${administer}>
				<${Form} submit="Disconnect" command=${command('cluster clients', [], { close: c.id })}
					loses="Requests in flight on this connection fail."
					run=${() => request('DELETE', path`cluster/clients/${c.id}`).then(() => 'Closed the connection')}>
					<p>Most clients reconnect at once. To keep one out, revoke its token.</p>
				<//>
			<//>
		</div>`;
	return html`
		<${Loaded} from=${page}>
			${(/** @type {import('../lib/api.js').Page<Client>} */ { items, next }) => html`
				${table(items, [
					['Client', (c) => html`<strong>${c.name || c.address}</strong><br /><small title=${c.library}>${c.name && `${c.address} · `}${c.library}</small>`, 'clip'],
					['Identity', (c) => c.identity || html`<span class="faint">none</span>`, 'clip wide'],
					['Protocol', (c) => html`<${Badge}>${c.protocol}<//>`, 'wide'],
					['Node', (c) => c.node, 'wide'],
					['Topics', activity, 'wrap'],
					['Connected', (c) => html`<span class="muted" title=${c.connected}>${relative(c.connected)}</span>`, 'number wide'],
					['', close],
				], {
					id: (c) => c.id ?? c.node,
					banner: (c) => c.type === 'unreachable' && `The clients of ${c.node} are missing. ${sentence(c.error ?? '')}`,
					empty: html`<${Empty} title="No matching clients">A filter needs the exact name of an identity or topic.<//>`,
				})}
				<${Pager} next=${next} />`}
		<//>`;
}

/** @param {Client} client */
function activity(client) {
	const parts = /** @type {const} */ (['writes', 'reads', 'consumes']).map((verb) => {
		const topics = client[verb] ?? [];
		return topics.length > 0 && html`<div class="links"><span class="faint">${verb}</span>${topics.map((t) => html`<a href=${topicLink(t)}>${t}</a>`)}</div>`;
	});
	return html`${parts}${client.more_topics && html`<span class="faint">and more</span>`}`;
}
