// The state of one job, found by its record ID, with its failed attempts and the actions on it.
import { get, path, post } from '../lib/api.js';
import { count, plural, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { topicLink, useRoute } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Attempts } from '../ui/attempts.js';
import { Command } from '../ui/command.js';
import { Filter } from '../ui/filter.js';
import { Badge, Card, Facts } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { Inline, Text } from '../ui/value.js';
import { readerRoute } from './readeractions.js';

/**
 * @import {JobError, JobStatus, Permission, Queue, ReaderPage} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 */

/** The number of a topic's queues that a record offers. */
const maxQueues = 100;

/** @type {Record<string, string | undefined>} */
const tones = { dead: 'warning', retrying: 'warning', done: 'ok' };

/** @param {Name} reader @param {string} id */
const jobRoute = (reader, id) => readerRoute(reader) + path`/jobs/${id}`;

/** @param {string=} at */
const when = (at) => at && html`<time datetime=${at} title=${at}>${relative(at)}</time>`;

/** Returns the word under which the queue counts and lists a job. @param {JobStatus} job */
function countedState({ state, attempts, blocked }) {
	if (state === 'delayed' && attempts > 0) return 'retrying';
	if (state === 'waiting') return blocked ? 'blocked' : 'ready';
	return state;
}

/** Says what a job waits for, or how it ended. @param {JobStatus} job */
function explain(job) {
	if (job.canceled) return `It was canceled.${job.lease_ends ? ' It keeps its slot until its worker lets go.' : ''}`;
	if (job.state === 'done') return 'The queue no longer holds it.';
	if (job.state === 'dead') return 'It is not retried. Redrive or discard it among the dead letters.';
	if (job.state === 'leased') return job.committing ? 'Its transaction is being committed.' : 'A worker is processing it.';
	if (job.paused) return 'The queue is paused.';
	if (job.state === 'delayed') return job.attempts > 0 ? 'It waits for a retry.' : 'It is not due yet.';
	return job.blocked ? 'It waits for an earlier job of its key.' : 'It waits for a worker.';
}

/** Says what keeps workers from a ready job. @param {{reader: Name}} props */
function Obstacle({ reader }) {
	/** @type {import('../lib/poll.js').Polled<Queue>} */
	const { data: queue, stale } = usePoll((signal) => get(readerRoute(reader), { signal }), [reader]);
	if (!queue || stale) return null;
	const { max_concurrency: atOnce = '0', max_rate: perTime = '0' } = queue.settings;
	if (atOnce !== '0' && Number(queue.in_flight) >= Number(atOnce)) return `The queue has reached its max-concurrency of ${count(atOnce)}.`;
	if (!queue.consumers?.length) return 'None has claimed jobs in the last 30 seconds.';
	const backlog = `The queue has ${plural(queue.counts?.ready ?? queue.depth, 'ready job')}`;
	return perTime === '0' ? `${backlog}.` : `${backlog}, and a max-rate of ${perTime}.`;
}

/**
 * Shows the state of a job and its failed attempts. `brief` leaves out what a list of the queue's records shows already.
 * @param {{reader: Name, id: string, brief?: boolean}} props
 */
export function JobState({ reader, id, brief }) {
	const status = usePoll((signal) => get(jobRoute(reader, id), { signal }), [reader, id]);
	const may = usePermissions(reader.topic).data;
	const render = (/** @type {JobStatus} */ job) => {
		const state = countedState(job);
		const obstacle = state === 'ready' && !job.paused && html`<${Obstacle} reader=${reader} />`;
		return html`
			<${Facts} of=${[
				['State', html`<${Badge} tone=${tones[state]}>${state}<//> ${explain(job)} ${obstacle}`],
				...(brief ? [] : [
					['Attempts', count(job.attempts)],
					['Due', when(job.due)],
					['Worker', job.consumer && html`<${Inline} of=${job.consumer} />`],
					['Lease ends', when(job.lease_ends)],
					['Failed', when(job.died)],
					['Reason', separateReason(job)],
					['Redriven', job.redriven && 'yes'],
				]),
			]} />
			<${Attempts} of=${job.errors} />
			${may && html`<${JobActions} reader=${reader} id=${id} state=${job.state} permission=${may.share} />`}`;
	};
	return html`<section class="job" aria-label="State of the job"><${Loaded} from=${status}>${render}<//></section>`;
}

/** Renders the reason of a dead letter, unless its last attempt shows the same. @param {{reason?: string, errors?: JobError[]}} job */
export const separateReason = ({ reason, errors }) => reason && reason !== errors?.at(-1)?.reason && html`<${Text} of=${reason} />`;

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
					<p>A worker that holds the job is told to stop, and can no longer commit it. The topic keeps the record for its other readers.</p>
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
