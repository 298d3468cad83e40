import { clock, count, plural, rate, size } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { surveyReaders, surveySize, surveyTopics } from '../lib/problems.js';
import { useSession } from '../lib/session.js';
import { html } from '../lib/view.js';
import { LineChart } from '../ui/chart.js';
import { Command } from '../ui/command.js';
import { Card, Facts, Header } from '../ui/page.js';
import { ProblemNotice } from '../ui/problem.js';
import { Failure, Forbidden, Loaded, Loading, Notice } from '../ui/states.js';
import { nodeTable } from './nodes.js';
import { readerSummary } from './readers.js';
import { topicSummary } from './topics.js';

/**
 * @import {Bucket, Cluster, Problem} from '../lib/types.js'
 * @typedef {import('../lib/poll.js').Polled<{problems: Problem[], more?: boolean} | null>} Source
 */

const summaryRows = 5;

export function OverviewPage() {
	const { me, cluster, throughput } = useSession();
	const topics = usePoll(surveyTopics, [], 3000);
	const readers = usePoll(surveyReaders, [], 3000);
	const { monitor } = me.permissions;
	const status = cluster.data;
	const sampled = (/** @type {Source} */ source) => source.data?.more && `among the first ${surveySize}`;
	const bytes = throughput.map(({ time, values }) => ({ time, values: values.slice(2) }));
	const silent = status ? Math.max(status.nodes.length - status.usage.length, 0) : 0;
	const partial = silent > 0 && `without ${plural(silent, 'node')} that did not respond`;
	// Without a quorum, a node answers from its own copy of the catalog, which may be out of date.
	const current = (/** @type {Source} */ source) => ({ ...source, stale: source.stale || cluster.stale || status?.led === false });
	return html`
		<${Header} title="Overview" lead=${status && `${status.nodes.length > 0 ? plural(status.nodes.length, 'node') : 'One broker'}, as of ${clock(cluster.at ?? 0)}`} />
		<${Problems} cluster=${cluster} others=${[readers, topics]} monitor=${monitor.allowed} />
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
			<${Card} title="Busiest topics" note=${sampled(topics)} actions=${html`<a href="#/topics">All topics</a>`}>
				<${Loaded} from=${current(topics)}>${() => topicSummary(topics.data?.rows.slice(0, summaryRows) ?? [])}<//>
			<//>
			<${Card} title="Furthest behind" note=${sampled(readers)} actions=${html`<a href="#/groups">Groups</a><a href="#/queues">Queues</a>`}>
				<${Loaded} from=${current(readers)}>${() => readerSummary(readers.data?.rows.slice(0, summaryRows) ?? [])}<//>
			<//>
		</div>
		${status && html`
			<${Card} title="Nodes" actions=${html`<a href="#/nodes">Manage</a>`}>
				<${Loaded} from=${cluster}>${(/** @type {Cluster} */ data) => nodeTable(data)}<//>
			<//>`}
		${status?.bucket && html`
			<${Card} title="Bucket" note=${status.bucket.location}>
				<${Loaded} from=${cluster}>${(/** @type {Cluster} */ data) => data.bucket && bucketFacts(data.bucket)}<//>
			<//>`}
		<${Command} line="quire cluster status" />`;
}

/** @param {Bucket} bucket */
const bucketFacts = (bucket) => html`
	<${Facts} of=${[
		['State', bucket.healthy ? 'Healthy' : 'Needs attention'],
		['Tiered topics', count(bucket.topics)],
		['In the bucket', size(bucket.bucket_bytes)],
		['Sealed on the nodes', size(bucket.local_bytes)],
		['Waiting for upload', size(bucket.backlog_bytes)],
	]} />`;

/**
 * Lists the problems that are known to be current. It reports health only if every source has just confirmed it.
 * @param {{cluster: Source, others: Source[], monitor: boolean}} props
 */
function Problems({ cluster, others, monitor }) {
	if (cluster.error?.status === 0) return null; // the notice above every page reports it
	if (cluster.error) return html`<${Failure} error=${cluster.error} />`;
	if (cluster.stale) return html`<${Notice} tone="warning" title="Waiting for the broker"><p>The figures below are stale.</p><//>`;
	const sources = [cluster, ...others];
	const problems = sources.flatMap((source) => (source.stale ? [] : (source.data?.problems ?? [])));
	if (problems.length > 0) {
		return html`<section class="problems" aria-label="Problems">${problems.map((p) => html`<${ProblemNotice} of=${p} />`)}</section>`;
	}
	if (others.some((source) => source.stale)) {
		return html`<${Notice} tone="warning" title="Topics, groups and queues could not be checked"><p>The console keeps trying.</p><//>`;
	}
	if (sources.some((source) => source.data === undefined)) return html`<${Loading} />`;
	const scope = others.some((source) => source.data?.more) ? ` The first ${count(surveySize)} topics and readers were checked.` : '';
	return html`
		<${Notice} tone="ok" title="No problems">
			<p>${monitor && 'All nodes are up and all replicas are in place. '}No reader is behind, and there are no dead letters.${scope}</p>
		<//>`;
}
