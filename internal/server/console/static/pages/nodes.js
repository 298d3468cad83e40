import { path, post, request } from '../lib/api.js';
import { count, plural, size } from '../lib/format.js';
import { rank } from '../lib/rank.js';
import { useSession } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Badge, Card, Header } from '../ui/page.js';
import { ProblemNotice } from '../ui/problem.js';
import { Empty, Forbidden, Loaded } from '../ui/states.js';
import { table } from '../ui/table.js';

/** @import {Cluster, Node, Permission} from '../lib/types.js' */

export function NodesPage() {
	const { me, cluster } = useSession();
	const { monitor, administer } = me.permissions;
	const stop = cluster.data?.rebalancing;
	const label = stop ? 'Stop rebalancing' : 'Rebalance';
	return html`
		<${Header} title="Nodes" lead="Drain a node before you remove it, and rebalance after you add one.">
			${Boolean(cluster.data?.nodes.length) && html`
				<${Action} key=${label} label=${label} permission=${administer}>
					<${Form} submit=${label} command=${command('cluster rebalance', [], { cancel: stop })}
						run=${() => post('cluster/rebalance', { query: { stop } }).then(() => (stop ? 'Stopped rebalancing' : 'Started rebalancing'))}>
						<p>Rebalancing moves sealed segments in the background until all nodes hold a similar share.</p>
					<//>
				<//>`}
		<//>
		${!monitor.allowed && html`<${Card}><${Forbidden} permission=${monitor} /><//>`}
		${monitor.allowed && html`
			<${Loaded} from=${cluster}>
				${(/** @type {Cluster} */ data) => html`
					<section class="problems" aria-label="Problems">${rank(data.problems).map((p) => html`<${ProblemNotice} of=${{ ...p, node: '' }} />`)}</section>
					<${Card}>${nodeTable(data, administer)}<//>`}
			<//>`}
		<${Command} line="quire cluster nodes" />`;
}

/** Renders the nodes, with their actions if a permission is given. @param {Cluster} cluster @param {Permission=} administer */
export function nodeTable(cluster, administer) {
	const usage = (/** @type {Node} */ n) => cluster.usage.find((u) => u.node === n.node);
	const state = (/** @type {Node} */ n) => {
		if (n.fault) return ['critical', n.fault.replaceAll('_', ' ')];
		// Only a node that responded to this request is known to be up.
		return usage(n) ? ['ok', 'up'] : ['critical', n.alive ? 'not responding' : 'down'];
	};
	const disk = (/** @type {import('../lib/json.js').Int=} */ free) => (free === undefined ? '–' : size(free));
	/** @type {import('../ui/table.js').Column<Node>[]} */
	const columns = [
		['Node', (n) => html`<strong>${n.node}</strong>`],
		['State', (n) => html`
			<${Badge} tone=${state(n)[0]}>${state(n)[1]}<//>
			${n.draining && html`<${Badge} tone="warning">${Number(n.leads) + Number(n.copies) > 0 ? 'draining' : 'drained'}<//>`}
			${n.disk_full && html`<${Badge} tone="critical">disk full<//>`}`],
		['Role', (n) => (cluster.led ? n.role : '–')],
		['Address', (n) => html`<code>${n.listen}</code>`, 'wide'],
		['Attributes', (n) => html`<span class="muted">${Object.entries(n.attributes ?? {}).map((pair) => pair.join('=')).join(', ')}</span>`, 'fill wide'],
		['Leads', (n) => count(n.leads), 'number'],
		['Replicas', (n) => count(n.copies) + (Number(n.missing) > 0 ? ` (${count(n.missing)} missing)` : ''), 'number wide'],
		['Stored', (n) => size(n.copy_bytes), 'number wide'],
		['Disk free', (n) => disk(usage(n)?.disk_free_bytes), 'number wide'],
	];
	if (administer) columns.push(['', (n) => html`<${NodeActions} node=${n} permission=${administer} />`]);
	return table(cluster.nodes, columns, {
		id: (n) => n.node,
		empty: html`<${Empty} title="This broker is not part of a cluster">To try one on this machine, run <code>quire cluster dev</code>.<//>`,
	});
}

/** @param {{node: Node, permission: Permission}} props */
function NodeActions({ node: { node, draining, alive, copies, leads }, permission }) {
	const [label, route] = draining ? ['Undrain', 'undrain'] : ['Drain', 'drain'];
	return html`
		<div class="actions">
			<${Action} key=${label} label=${label} title="${label} ${node}" permission=${permission}>
				<${Form} submit=${label} command=${command('cluster drain', [node], { cancel: draining })}
					run=${() => post(path`cluster/nodes/${node}/${route}`).then(() => (draining ? `${node} is back in service` : `Draining ${node}`))}>
					<p>${draining
						? 'The node may lead ranges and receive replicas again.'
						: `Moves the leadership of ${plural(leads, 'range')} and ${plural(copies, 'replica')} to other nodes. No data is lost, and you can undo it.`}</p>
				<//>
			<//>
			${(!alive || draining) && html`
				<${Action} label="Remove" title="Remove ${node}" kind="danger" permission=${permission}>
					<${Form} submit="Remove node" confirm=${node} command=${command('cluster remove', [node])}
						loses="The node leaves the cluster for good, and its ${plural(copies, 'replica')} can no longer be used."
						run=${() => request('DELETE', path`cluster/nodes/${node}`).then(() => `Removed ${node}`)} />
				<//>`}
		</div>`;
}
