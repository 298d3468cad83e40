// The state of one job, found by its record ID, with the actions on it.
import { get, path, post } from '../lib/api.js';
import { count, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { topicLink, useRoute } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Badge, Card, Facts } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { Inline } from '../ui/value.js';
import { readerRoute } from './readeractions.js';

/**
 * @import {JobStatus, Permission, ReaderPage} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 */

/** The number of a topic's queues that a record offers. */
const maxQueues = 100;

/** @type {Record<string, string | undefined>} */
const tones = { dead: 'warning', done: 'ok' };

/** @param {Name} reader @param {string} id */
const jobRoute = (reader, id) => readerRoute(reader) + path`/jobs/${id}`;

/** @param {string=} at */
const when = (at) => at && html`<time datetime=${at} title=${at}>${relative(at)}</time>`;

/** Says what a job waits for, or how it ended. @param {JobStatus} job */
function explain(job) {
	if (job.state === 'done') return job.canceled ? 'It was canceled.' : 'The queue no longer holds it.';
	if (job.state === 'dead') return 'Redrive or discard it among the dead letters.';
	if (job.state === 'leased') return job.committing ? 'Its transaction is being committed.' : 'A worker is processing it.';
	if (job.paused) return 'The queue is paused.';
	if (job.state === 'delayed') return job.attempts > 0 ? 'It waits for a retry.' : 'It is not due yet.';
	return job.blocked ? 'It waits for an earlier job of its key.' : 'It waits for a worker.';
}

/** Shows the state of a job. `brief` leaves out what a list of the queue's records shows already. @param {{reader: Name, id: string, brief?: boolean}} props */
export function JobState({ reader, id, brief }) {
	const status = usePoll((signal) => get(jobRoute(reader, id), { signal }), [reader, id]);
	const may = usePermissions(reader.topic).data;
	const render = (/** @type {JobStatus} */ job) => html`
		<${Facts} of=${[
			['State', html`<${Badge} tone=${tones[job.state]}>${job.state}<//> ${explain(job)}`],
			...(brief ? [] : [
				['Attempts', count(job.attempts)],
				['Due', when(job.due)],
				['Worker', job.consumer && html`<${Inline} of=${job.consumer} />`],
				['Lease ends', when(job.lease_ends)],
				['Failed', when(job.died)],
				['Reason', job.reason && html`<${Inline} of=${job.reason} limit=${Infinity} />`],
				['Redriven', job.redriven && 'yes'],
			]),
		]} />
		${may && html`<${JobActions} reader=${reader} id=${id} state=${job.state} permission=${may.share} />`}`;
	return html`<section class="job" aria-label="State of the job"><${Loaded} from=${status}>${render}<//></section>`;
}

/** @param {{reader: Name, id: string, state: string, permission: Permission}} props */
function JobActions({ reader, id, state, permission }) {
	if (state === 'done' || state === 'dead') return null;
	const line = (/** @type {string} */ verb) => command(`queue job ${verb}`, [reader.topic, reader.name, id]);
	const send = (/** @type {string} */ verb, /** @type {string} */ done) => () => post(`${jobRoute(reader, id)}/${verb}`).then(() => done);
	return html`
		<div class="actions">
			${state === 'delayed' && html`
				<${Action} label="Run now" title="Run this job now" icon="play" permission=${permission}>
					<${Form} submit="Run now" command=${line('run')} run=${send('run', 'The job is due now')}>
						<p>This ends the job's delay. In an ordered queue it still waits for earlier jobs of its key.</p>
					<//>
				<//>`}
			<${Action} label="Cancel job" title="Cancel this job" kind="danger" permission=${permission}>
				<${Form} submit="Cancel job" command=${line('cancel')} run=${send('cancel', 'Canceled the job')}
					loses="The queue ${reader.name} drops this job, and keeps no dead letter of it.">
					<p>A worker that holds the job loses its lease, but is not interrupted. The topic keeps the record for its other readers.</p>
				<//>
			<//>
		</div>`;
}

/** The tab of a queue that finds a job by its ID. @param {{reader: Name}} props */
export function JobFinder({ reader }) {
	const id = useRoute().params.job?.trim();
	const toRecord = html`<a href=${topicLink(reader.topic, 'records', { id })}>Show in ${reader.topic}</a>`;
	return html`
		<div class="toolbar"><${Filter} param="job" label="Record ID" onEnter /></div>
		${id
			? html`
				<${Card} title="Job" actions=${toRecord}><div class="inset"><${JobState} reader=${reader} id=${id} /></div><//>
				<${Command} line=${command('queue job show', [reader.topic, reader.name, id])} />`
			: html`<${Card}><${Empty} title="Enter the ID of a record">An append can return it, and each record and job shows it.<//><//>`}`;
}

/** Shows a record's state in one of its topic's queues, if there are any. @param {{topic: string, id: string}} props */
export function RecordAsJob({ topic, id }) {
	/** @type {import('../lib/poll.js').Polled<ReaderPage>} */
	const queues = usePoll((signal) => get('readers', { query: { topic, kind: 'queue', 'names-only': true, max: maxQueues }, signal }), [topic], 0);
	const [chosen, choose] = useState('');
	const names = queues.data?.readers.map((r) => r.name) ?? [];
	const name = names.includes(chosen) ? chosen : names[0];
	if (name === undefined) return null;
	return html`
		<${Field} label="As a job of queue" value=${name} set=${choose} options=${names.map((n) => [n, n])}
			help=${queues.data?.cursor && `These are the first ${maxQueues} queues. The page of any queue finds a job by its ID.`} />
		<${JobState} reader=${{ topic, kind: 'queue', name }} id=${id} />`;
}
