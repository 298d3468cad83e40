// Lists the leased, delayed or dead records of a queue, without claiming them.
import { list } from '../lib/api.js';
import { count, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { navigate, topicLink, useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html, useRef } from '../lib/view.js';
import { Command } from '../ui/command.js';
import { Dialog } from '../ui/dialog.js';
import { Card } from '../ui/page.js';
import { RecordDetails, Summary } from '../ui/record.js';
import { Empty, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { Inline } from '../ui/value.js';
import { JobState } from './jobstatus.js';
import { readerRoute } from './readeractions.js';

/** @import {Job} from '../lib/types.js' */

const states = {
	dead: { time: 'Failed', title: 'Dead letter', empty: 'No dead letters', help: 'A record appears here when a worker rejects it, or when it runs out of attempts.' },
	leased: { time: 'Lease ends', title: 'Record in flight', empty: 'Nothing is in flight', help: 'A record appears here while a worker holds its lease.' },
	delayed: { time: 'Due', title: 'Delayed record', empty: 'Nothing is delayed', help: 'A record appears here while it waits for its delay or for a retry.' },
};

export const closeJob = () => navigate(withParams({ id: undefined }));

/** @param {{reader: import('./readeractions.js').Name, state: keyof states, actions?: (job: Job) => unknown}} props */
export function Jobs({ reader, state, actions }) {
	const { from, id } = useRoute().params;
	const dead = state === 'dead';
	const route = `${readerRoute(reader)}/${dead ? 'dead' : 'records'}`;
	/** @type {import('../lib/poll.js').Polled<import('../lib/api.js').Page<Job>>} */
	const page = usePoll((signal) => list(route, { query: { state: !dead && state, from, max: 25 }, signal }), [route, state, from], 3000);
	// An open record stays open after it has left the list.
	const open = useRef(/** @type {Job | undefined} */ (undefined));
	if (open.current?.id !== id) open.current = page.data?.items.find((job) => job.id === id);
	const text = states[state];
	const render = () => html`
		${table(page.data?.items ?? [], [
			[text.time, (job) => html`<a class="row-link" href=${withParams({ id: job.id })}><time>${relative(job.died ?? job.until ?? 0)}</time></a>`],
			['Key', (job) => html`<${Inline} of=${job.key} limit=${60} />`, 'clip wide'],
			['Value', (job) => html`<${Summary} of=${job} />`, 'fill'],
			[dead ? 'Reason' : state === 'leased' ? 'Worker' : '', (job) => job.reason ?? job.consumer, 'clip wide'],
			['Attempts', (job) => count(job.attempts ?? job.attempt ?? 0), 'number wide'],
		], { id: (job) => job.id, empty: html`<${Empty} title=${text.empty}>${text.help}<//>` })}
		<${Pager} next=${page.data?.next} />`;
	const args = [reader.topic, reader.name];
	return html`
		<${Card}><${Loaded} from=${page}>${render}<//><//>
		<${Command} line=${dead ? command('queue dead list', args) : command('queue peek', args, { state })} />
		${id !== undefined && page.data && html`
			<${Dialog} title=${text.title} kind="drawer" onClose=${closeJob}>
				${open.current ? renderJob(open.current, reader.topic, text.time) : html`<${Empty} title="This record has left the list" />`}
				${!dead && html`<${JobState} reader=${reader} id=${id} brief=${Boolean(open.current)} />`}
				${open.current && actions?.(open.current)}
			<//>`}`;
}

/** @param {Job} job @param {string} topic @param {string} timeLabel */
const renderJob = (job, topic, timeLabel) => html`
	<${RecordDetails} of=${job} facts=${[
		['Reason', job.reason],
		['Worker', job.consumer],
		['Attempts', count(job.attempts ?? job.attempt ?? 0)],
		[timeLabel, job.died ?? job.until],
		['Topic', html`<a href=${topicLink(topic, 'records', { id: job.record_id ?? job.id })}>Show in ${topic}</a>`],
	]} />`;
