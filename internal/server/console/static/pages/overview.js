import { clock, duration, plural, rate, relative, size } from '../lib/format.js';
import { summaryRows } from '../lib/health.js';
import { surveySize } from '../lib/problems.js';
import { useRoute, withParams } from '../lib/router.js';
import { useSession } from '../lib/session.js';
import { html } from '../lib/view.js';
import { LineChart } from '../ui/chart.js';
import { Command } from '../ui/command.js';
import { Card, Header, Stat } from '../ui/page.js';
import { ProblemNotice } from '../ui/problem.js';
import { Failure, Forbidden, Loaded, Loading, Notice } from '../ui/states.js';
import { nodeTable } from './nodes.js';
import { readerSummary } from './readers.js';
import { topicSummary } from './topics.js';

/** @import {Bucket, Cluster} from '../lib/types.js' */

export function OverviewPage() {
	const { me, cluster, throughput, health: { topics, readers, someTopics, someReaders } } = useSession();
	const { from } = useRoute().params;
	const { monitor } = me.permissions;
	const status = cluster.data;
	const bytes = throughput.map(({ time, values }) => ({ time, values: values.slice(2) }));
	const silent = status ? Math.max(status.nodes.length - status.usage.length, 0) : 0;
	const partial = silent > 0 && `without ${plural(silent, 'node')} that did not respond`;
	// Without a quorum, a node answers from its own copy of the catalog, which may be out of date.
	const current = (/** @type {import('../lib/poll.js').Polled<unknown>} */ source) => ({ ...source, stale: source.stale || cluster.stale || status?.led === false });
	return html`
		<${Header} title="Overview" lead=${status && `${status.nodes.length > 0 ? plural(status.nodes.length, 'node') : 'One broker'}, as of ${clock(cluster.at ?? 0)}`} />
		<${Problems} />
		${someReaders && html`
			<${Notice} tone="info" title="Not all groups and queues were checked">
				<p>The overview checks ${surveySize} at a time. <code>quire readers</code> lists all of them with their lag.</p>
				<p class="links">
					${from && html`<a href=${withParams({ from: undefined })}>Check the first ${surveySize}</a>`}
					${readers.data?.next && html`<a href=${withParams({ from: readers.data.next })}>Check the next ${surveySize}</a>`}
				</p>
			<//>`}
		${someTopics && html`
			<${Notice} tone="info" title="Only the first ${surveySize} topics were checked for load and hot keys">
				<p>Checking all topics needs ${monitor.allowed ? 'every node to run the current release' : monitor.needs}.</p>
			<//>`}
		${!monitor.allowed && html`<${Card} title="Throughput and nodes"><${Forbidden} permission=${monitor} /><//>`}
		${monitor.allowed && html`
			<${Loaded} from=${cluster}>
				${() => html`
					<div class="columns">
						<${Card} title="Records per second" note=${partial}><${LineChart} samples=${throughput} names=${['Written', 'Read']} format=${rate} /><//>
						<${Card} title="Bytes per second" note=${partial}><${LineChart} samples=${bytes} names=${['Written', 'Read']} format=${size} binary /><//>
					</div>`}
			<//>`}
		<div class="columns">
			<${Card} title="Busiest topics" note=${someTopics ? `among the first ${surveySize}` : partial} actions=${html`<a href="#/topics">All topics</a>`}>
				<${Loaded} from=${current(topics)}>${() => topicSummary(topics.data?.rows ?? [], me)}<//>
			<//>
			<${Card} title="Furthest behind" note=${(someReaders || readers.data?.partial) && 'among those checked'} actions=${html`<a href="#/groups">Groups</a><a href="#/queues">Queues</a>`}>
				<${Loaded} from=${current(readers)}>${() => readerSummary(readers.data?.rows.slice(0, summaryRows) ?? [], readers.data?.partial)}<//>
			<//>
		</div>
		${status?.bucket && html`
			<${Card} title="Bucket" note=${status.bucket.location}>
				<${Loaded} from=${cluster}>${(/** @type {Cluster} */ data) => data.bucket && bucketFacts(data.bucket)}<//>
			<//>`}
		${status && html`
			<${Card} title="Nodes" actions=${html`<a href="#/nodes">Manage</a>`}>
				<${Loaded} from=${cluster}>${(/** @type {Cluster} */ data) => nodeTable(data)}<//>
			<//>`}
		<${Command} line="quire cluster status" />`;
}

/** @param {Bucket} bucket */
const bucketFacts = (bucket) => html`
	<div class="stats inset last">
		<${Stat} label="State" value=${bucket.healthy ? 'Healthy' : 'Needs attention'} tone=${bucket.healthy ? '' : 'warning'}
			note=${bucket.healthy ? plural(bucket.topics, 'tiered topic') : 'see the problems above'} />
		<${Stat} label="In the bucket" value=${size(bucket.bucket_bytes)} note="uploaded segments" />
		<${Stat} label="On the nodes" value=${size(bucket.local_bytes)} note="sealed segments" />
		<${Stat} label="Waiting for upload" value=${size(bucket.backlog_bytes)}
			note=${bucket.backlog_since ? `the oldest is from ${relative(bucket.backlog_since)}` : 'nothing is waiting'} />
		${bucket.recovery && recoveryStat(bucket.recovery)}
	</div>`;

/** @param {NonNullable<Bucket['recovery']>} recovery */
function recoveryStat({ age_ms: age, stale_topic_count: stale, failures, superseded }) {
	let trouble = '';
	if (superseded) trouble = 'this cluster writes no more';
	else if (failures) trouble = 'newer manifests are failing';
	else if (stale) trouble = `the newest has ${plural(stale, 'stale topic')}`;
	return html`<${Stat} label="Recovery point" value=${age === undefined ? 'None yet' : `${duration(age / 1000)} old`}
		tone=${trouble ? 'warning' : ''} note=${trouble || 'the last complete manifest'} />`;
}

/** Lists the problems. It reports health only for what every source has just confirmed, and names the rest. */
function Problems() {
	const { cluster, health: { problems, pending, blindSpots, someTopics, someReaders } } = useSession();
	if (cluster.error?.status === 0) return null; // the notice above every page reports it
	if (cluster.error) return html`<${Failure} error=${cluster.error} />`;
	if (!problems) return html`<${Notice} tone="warning" title="Waiting for the broker"><p>The figures below are stale.</p><//>`;
	const limits = blindSpots.map((text) => html`<p>${text}</p>`);
	if (problems.length > 0) {
		return html`
			<section class="problems" aria-label="Problems">${problems.map((p) => html`<${ProblemNotice} of=${p} />`)}</section>
			${limits.length > 0 && html`<${Notice} tone="info" title="There may be other problems">${limits}<//>`}`;
	}
	if (pending) return html`<${Loading} />`;
	if (limits.length > 0 || someTopics || someReaders) return html`<${Notice} tone="info" title="No problems among those checked">${limits}<//>`;
	return html`
		<${Notice} tone="ok" title="No problems">
			<p>All nodes are up and all replicas are in place. No reader is behind, and there are no dead letters.</p>
		<//>`;
}
