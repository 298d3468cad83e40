// The actions that groups and queues have in common.
import { idempotencyKey, path, post, request } from '../lib/api.js';
import { plural } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { navigate } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html, useMemo } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { usePosition } from '../ui/position.js';
import { Loaded } from '../ui/states.js';

/**
 * @import {Int} from '../lib/json.js'
 * @typedef {{topic: string, kind: string, name: string}} Name
 * @typedef {{skipped: Int, repeated: Int, leased?: Int, estimated?: boolean}} Preview
 */

/** @param {Name} reader */
export const readerRoute = ({ topic, kind, name }) => path`topics/${topic}/${kind}s/${name}`;

/** @param {{reader: Name, paused?: boolean, dead?: Int, permission: import('../lib/types.js').Permission}} props */
export function ReaderActions({ reader, paused, dead = 0, permission }) {
	const { topic, kind, name } = reader;
	const [verb, label] = paused ? ['resume', 'Resume'] : ['pause', 'Pause'];
	async function remove() {
		await request('DELETE', readerRoute(reader));
		navigate(`#/${kind}s`);
		return `Deleted ${name}`;
	}
	return html`
		<${Action} key=${verb} label=${label} title="${label} ${name}" icon=${paused ? 'play' : 'pause'} kind=${paused ? 'primary' : ''} permission=${permission}>
			<${Form} submit=${label} command=${command(`${kind} ${verb}`, [topic, name])}
				run=${() => post(`${readerRoute(reader)}/${verb}`).then(() => `${label}d ${name}`)}>
				<p>${paused ? `The ${kind} delivers records again.` : `The ${kind} delivers nothing new until you resume it. Consumers can finish their current records.`}</p>
			<//>
		<//>
		<${Action} label="Reset" title="Reset ${name}" permission=${permission}><${ResetForm} reader=${reader} /><//>
		${kind === 'queue' && html`<${Action} label="Purge" title="Purge ${name}" kind="danger" permission=${permission}><${PurgeForm} reader=${reader} /><//>`}
		<${Action} label="Delete" title="Delete ${name}" kind="danger" permission=${permission}>
			<${Form} submit="Delete ${kind}" confirm=${name} run=${remove} command=${command(`${kind} delete`, [topic, name])}
				loses="The ${kind}'s position${kind === 'queue' ? `, its leases and ${plural(dead, 'dead letter')} are` : ' is'} lost. The topic keeps its records." />
		<//>`;
}

/** @param {Preview} preview */
export function describeReset({ skipped, repeated, leased = 0, estimated }) {
	const records = (/** @type {Int} */ n) => `${estimated && Number(n) > 0 ? 'about ' : ''}${plural(n, 'record')}`;
	const leases = Number(leased) > 0 ? ` It ends ${plural(leased, 'lease')}.` : '';
	return `This skips ${records(skipped)} and delivers ${records(repeated)} again.${leases}`;
}

/** @param {{reader: Name}} props */
function ResetForm({ reader }) {
	const route = `${readerRoute(reader)}/reset`;
	const presets = /** @type {[string, string][]} */ ([['start', 'The start: deliver everything again'], ['end', 'The end: skip the backlog']]);
	const { fields, position, preview } = usePosition('Move to', presets, (to, signal) => post(route, { query: { 'dry-run': true }, json: { to }, signal }));
	const headers = useMemo(idempotencyKey, [position]);
	return html`
		<${Form} submit="Reset" ready=${Boolean(preview)} loses=${preview && describeReset(preview)}
			command=${command(`${reader.kind} reset`, [reader.topic, reader.name], { to: position })}
			run=${() => post(route, { json: { to: position }, headers }).then(() => `Reset ${reader.name}`)}>
			${fields}
		<//>`;
}

/** @param {{reader: Name}} props */
function PurgeForm({ reader }) {
	const route = `${readerRoute(reader)}/purge`;
	const preview = usePoll((signal) => post(route, { query: { 'dry-run': true }, signal }), [route]);
	const headers = useMemo(idempotencyKey, []);
	return html`
		<${Form} submit="Purge" ready=${Boolean(preview.data) && !preview.stale} command=${command('queue purge', [reader.topic, reader.name])}
			loses=${preview.data && `The queue drops ${plural(preview.data.skipped, 'record')} without processing them, and ends ${plural(preview.data.leased, 'lease')}.`}
			run=${() => post(route, { headers }).then((/** @type {Preview} */ result) => `Purged ${plural(result.skipped, 'record')}`)}>
			<${Loaded} from=${preview}>${() => html`<p>The topic keeps its records, and the queue keeps its dead letters.</p>`}<//>
		<//>`;
}
