// Erasing keys from a log. Keys are sent only in request bodies, and never become part of a URL.
import { get, path, post } from '../lib/api.js';
import { clock, count, plural, size } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { command } from '../lib/shell.js';
import { html, useEffect, useRef, useState } from '../lib/view.js';
import { Field, Form, lines } from '../ui/action.js';
import { Bar, Card } from '../ui/page.js';
import { Empty, Loaded, Notice, prose } from '../ui/states.js';
import { table } from '../ui/table.js';

/**
 * @typedef {{number: number, stage: string, keys: number, requested: string, swept_bytes?: number, total_bytes?: number,
 *   waiting_for?: string}} Erasure
 * @typedef {{finished: number, last: number, unfinished: Erasure[]}} Erasures
 */

/** Counts the records first, which reads the whole topic and so waits for a click. @param {{topic: string}} props */
export function EraseKeysForm({ topic }) {
	const [text, setText] = useState('');
	const [field, setField] = useState('keys');
	const [counted, setCounted] = useState({ of: '', records: 0, found: 0 });
	const form = useRef({ closed: new AbortController(), ticket: '' }).current;
	useEffect(() => () => form.closed.abort(), []);
	const keys = [...new Set(lines(text))];
	const body = { [field]: keys };
	const previewed = counted.of === JSON.stringify(body);

	async function preview() {
		let totals = keys.map(() => 0);
		for (let page = { done: false, next: '', records: totals }; !page.done; ) {
			page = await post(path`topics/${topic}/erasure-preview`, { json: { ...body, from: page.next }, signal: form.closed.signal });
			totals = totals.map((n, i) => n + Number(page.records[i]));
		}
		setCounted({ of: JSON.stringify(body), records: totals.reduce((a, b) => a + b), found: totals.filter(Boolean).length });
	}
	async function erase() {
		const route = path`topics/${topic}/erasures`;
		form.ticket ||= (await get(route)).ticket; // a second click must not erase newer records
		return `Started erasure ${(await post(route, { json: { ...body, ticket: form.ticket } })).number}`;
	}
	const loses = `This permanently removes ${plural(counted.records, 'record')} (${count(counted.found)} of ${plural(keys.length, 'key')} found), `
		+ 'and their copies in queues. Earlier backups keep them.';
	const flags = { 'keys-from': 'keys.txt', base64: field === 'keys64', 'dry-run': !previewed };
	return html`
		<${Form} submit=${previewed ? 'Erase' : 'Count records'} run=${previewed ? erase : preview} ready=${keys.length > 0}
			confirm=${previewed ? topic : undefined} loses=${previewed && loses} command=${command('topic erase-key', [topic], flags)}>
			<${Field} label="Keys" rows=${4} value=${text} set=${setText} help="One per line, up to 3,000. Spaces around a key are ignored." />
			<${Field} label="Encoding" value=${field} set=${setField} options=${[['keys', 'Text'], ['keys64', 'Base64']]} />
		<//>`;
}

/** @type {import('../ui/table.js').Column<Erasure>[]} */
const columns = [
	['Erasure', (e) => e.number],
	['Keys', (e) => count(e.keys), 'number'],
	['Requested', (e) => clock(e.requested), 'wide'],
	['Stage', (e) => `Clearing the ${e.stage}`],
	['Log searched', ({ swept_bytes: swept = 0, total_bytes: total = 0 }) => html`<${Bar} value=${swept} max=${total || 1} /> ${size(swept)} of ${size(total)}`],
];

/** Shows nothing for a topic that has had no erasure. @param {{topic: string}} props */
export function ErasuresCard({ topic }) {
	/** @type {import('../lib/poll.js').Polled<Erasures>} */
	const polled = usePoll((signal) => get(path`topics/${topic}/erasures`, { signal }), [topic]);
	if (!polled.data?.last) return null;
	const { finished, last, unfinished } = polled.data;
	const waiting = unfinished.find((e) => e.waiting_for);
	const empty = html`<${Empty} title="All erasures are done">No node and no object of the cluster has the records. Earlier backups still do.<//>`;
	return html`
		<${Loaded} from=${polled}>${() => html`
			${waiting && html`<${Notice} tone="info" title="Erasure ${waiting.number} is waiting"><p>${prose(waiting.waiting_for ?? '')}</p><//>`}
			<${Card} title="Erasures" note="${count(finished)} of ${count(last)} done">${table(unfinished, columns, { id: (e) => e.number, empty })}<//>`}
		<//>`;
}
