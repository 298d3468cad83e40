// Lists the jobs of a queue that are in one state, without claiming them.
import { ApiError, list } from '../lib/api.js';
import { count, plural, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { navigate, topicLink, useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html, useRef, useState } from '../lib/view.js';
import { Attempts, Reason } from '../ui/attempts.js';
import { Command } from '../ui/command.js';
import { Dialog } from '../ui/dialog.js';
import { Card } from '../ui/page.js';
import { RecordDetails, Summary } from '../ui/record.js';
import { Empty, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { Inline } from '../ui/value.js';
import { JobState, separateReason } from './jobstatus.js';
import { readerRoute } from './readeractions.js';

/**
 * @import {Page} from '../lib/api.js'
 * @import {Job} from '../lib/types.js'
 * @import {Name} from './readeractions.js'
 * @typedef {{order: string, search?: string, since?: string, until?: string}} LetterQuery
 */

const pageSize = 25;

const states = {
	dead: { time: 'Failed', title: 'Dead letter', empty: 'No dead letters', help: 'A job appears here when a worker rejects it, or when it runs out of attempts.' },
	ready: { time: 'Appended', title: 'Ready job', empty: 'No job is ready', help: 'A job appears here while it waits for a worker.' },
	leased: { time: 'Lease ends', title: 'Job in flight', empty: 'Nothing is in flight', help: 'A job appears here while a worker holds its lease.' },
	delayed: { time: 'Due', title: 'Delayed job', empty: 'Nothing is delayed', help: 'A job appears here until it is due for the first time.' },
	retrying: { time: 'Due', title: 'Retrying job', empty: 'Nothing waits for a retry', help: 'A job appears here between a failure and its next attempt.' },
	blocked: { time: 'Appended', title: 'Blocked job', empty: 'No job is blocked', help: 'With order=key, a job appears here while it waits for an earlier job of its key.' },
};

/** @param {string} name @returns {name is keyof states} */
export const isJobState = (name) => Object.hasOwn(states, name);

export const closeJob = () => navigate(withParams({ id: undefined }));

/** Returns the ID that people are shown. A dead letter also has one of its own. @param {Job} job */
export const jobID = (job) => job.record_id || job.id;

/** @param {unknown} error */
const needsUpgrade = (error) => error instanceof ApiError && error.code === 'not_supported';

/** @param {LetterQuery=} query */
const filters = (query) => Boolean(query?.search ?? query?.since ?? query?.until);

/**
 * Loads a page of dead letters. The broker may need several requests to read them all, and `onProgress` gets the number so far.
 * @param {string} route @param {LetterQuery & {from?: string}} query @param {AbortSignal} signal @param {(scanned: number) => void} onProgress
 */
async function loadLetters(route, query, signal, onProgress) {
	try {
		for (let { from } = query; ;) {
			const page = await list(`${route}/dead`, { query: { ...query, from, max: pageSize }, signal });
			if (!page.last?.incomplete) return page;
			from = page.next;
			onProgress(Number(page.last.scanned ?? 0));
		}
	} catch (error) {
		if (!needsUpgrade(error) || filters(query)) throw error;
		return { ...(await list(`${route}/dead`, { query: { from: query.from, max: pageSize }, signal })), unsorted: true };
	}
}

/** @param {string} route @param {{state: string, reason?: string, from?: string}} query @param {AbortSignal} signal */
async function loadJobs(route, { state, reason, from }, signal) {
	try {
		return await list(`${route}/jobs`, { query: { state, reason, from, max: pageSize }, signal });
	} catch (error) {
		if (!needsUpgrade(error) || state === 'ready' || state === 'blocked' || reason !== undefined) throw error;
		// Older nodes list delayed and retrying jobs together.
		const page = await list(`${route}/records`, { query: { state: state === 'leased' ? state : 'delayed', from, max: pageSize }, signal });
		return { ...page, items: page.items.filter((job) => state === 'leased' || job.attempt > 0 === (state === 'retrying')) };
	}
}

/** @param {{reader: Name, state: keyof states, reason?: string, query?: LetterQuery, interval?: number, actions?: (job: Job) => unknown}} props */
export function Jobs({ reader, state, reason, query, interval = 3000, actions }) {
	const { from, id } = useRoute().params;
	const route = readerRoute(reader);
	const [scanned, setScanned] = useState(0);
	const load = (/** @type {AbortSignal} */ signal) => {
		setScanned(0);
		return query ? loadLetters(route, { ...query, from }, signal, setScanned) : loadJobs(route, { state, reason, from }, signal);
	};
	/** @type {import('../lib/poll.js').Polled<Page<Job> & {unsorted?: boolean}>} */
	const page = usePoll(load, [route, state, reason, query, from], interval);
	// An open job stays open after it has left the list.
	const open = useRef(/** @type {Job | undefined} */ (undefined));
	const isOpen = (/** @type {Job=} */ job) => job !== undefined && (jobID(job) === id || job.id === id);
	if (!isOpen(open.current)) open.current = page.data?.items.find(isOpen);
	const text = states[state];
	const incomplete = page.data?.last?.incomplete;
	const noMatch = filters(query) ? 'No dead letter matches' : reason !== undefined && 'No retrying job has this error';
	const empty = noMatch ? html`<${Empty} title=${noMatch} />` : html`<${Empty} title=${text.empty}>${text.help}<//>`;
	const render = () => html`
		${table(page.data?.items ?? [], columns(state), { id: (job) => job.id, empty: page.data?.next ? null : empty })}
		${incomplete && html`<p class="pager muted" role="status">The search has covered only a part of the queue.</p>`}
		${page.data?.unsorted && html`<p class="pager muted">These are in the order of the topic. Sorting by time needs upgraded nodes.</p>`}
		<${Pager} next=${page.data?.next} labels=${['First page', incomplete ? 'Search further' : 'Next page']} />`;
	const args = [reader.topic, reader.name];
	return html`
		<${Card}>
			<${Loaded} from=${page}>${render}<//>
			${scanned > 0 && !page.data && !page.error && html`<p class="pager muted" role="status">Still searching: read ${plural(scanned, 'dead letter')}.</p>`}
		<//>
		<${Command} line=${query ? command('queue dead list', args, query) : command('queue job list', args, { state, reason })} />
		${id !== undefined && page.data && html`
			<${Dialog} title=${text.title} kind="drawer" onClose=${closeJob}>
				${state === 'dead' && open.current
					? html`<${Attempts} of=${open.current.errors} />`
					: html`<${JobState} reader=${reader} id=${id} brief=${Boolean(open.current)} />`}
				${open.current ? renderJob(open.current, reader.topic, text.time) : html`<${Empty} title="This job has left the list" />`}
				${open.current && actions?.(open.current)}
			<//>`}`;
}

/** @param {keyof states} state @returns {import('../ui/table.js').Column<Job>[]} */
function columns(state) {
	const when = (/** @type {Job} */ job) => {
		const at = job.died ?? job.until ?? (state === 'leased' ? undefined : job.append_time);
		return at ? html`<time>${relative(at)}</time>` : state === 'leased' ? 'committing' : 'unknown';
	};
	/** @type {import('../ui/table.js').Column<Job>} */
	const lastError = ['Last error', (job) => job.errors && html`<${Reason} of=${job.errors.at(-1)?.reason} />`, 'clip wide'];
	const note = (/** @type {Job} */ job) => job.reason ?? job.consumer ?? (job.may_be_blocked ? 'may be blocked' : '');
	return [
		[states[state].time, (job) => html`<a class="row-link" href=${withParams({ id: jobID(job) })}>${when(job)}</a>`],
		['Job', (job) => html`<code>${jobID(job)}</code>`, 'wide'],
		['Key', (job) => html`<${Inline} of=${job.key} limit=${60} />`, 'clip wide'],
		['Value', (job) => html`<${Summary} of=${job} />`, 'fill'],
		state === 'retrying' ? lastError : [state === 'dead' ? 'Reason' : state === 'leased' ? 'Worker' : '', (job) => note(job) && html`<${Inline} of=${note(job)} />`, 'clip wide'],
		['Attempts', (job) => count(job.attempts ?? job.attempt ?? 0), 'number wide'],
	];
}

/** @param {Job} job @param {string} topic @param {string} timeLabel */
const renderJob = (job, topic, timeLabel) => html`
	<${RecordDetails} of=${{ ...job, record_id: undefined }} facts=${[
		['Job', html`<code>${jobID(job)}</code>`],
		['Reason', separateReason(job)],
		['Worker', job.consumer && html`<${Inline} of=${job.consumer} />`],
		['Attempts', count(job.attempts ?? job.attempt ?? 0)],
		[timeLabel, job.died ?? job.until],
		['Topic', html`<a href=${topicLink(topic, 'records', { id: jobID(job) })}>Show in ${topic}</a>`],
	]} />`;
