// The keys of a cache, a counter or a log with a key index.
import { ApiError, get, idempotencyKey, list, path, post, request } from '../lib/api.js';
import { count, relative } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { navigate, topicLink, useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { fromHex, keyParameter, toBase64, toBytes, toHex, visible } from '../lib/text.js';
import { html, useMemo, useState } from '../lib/view.js';
import { Action, Field, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Dialog } from '../ui/dialog.js';
import { Filter } from '../ui/filter.js';
import { Card, Facts } from '../ui/page.js';
import { Empty, Forbidden, Loaded } from '../ui/states.js';
import { Pager, table } from '../ui/table.js';
import { Inline, Value } from '../ui/value.js';

/**
 * @import {Bytes} from '../lib/text.js'
 * @import {Item, TopicProps} from '../lib/types.js'
 */

/** The keys of a log use the commands of a cache. @param {string} type */
const commandOf = (type) => (type === 'counter' ? 'counter' : 'cache');

/** @param {TopicProps} props */
export function KeysTab({ topic, may }) {
	const { prefix, from, key, key64 } = useRoute().params;
	const counter = topic.type === 'counter';
	const open = key64 === undefined ? key : { base64: key64 };
	return html`
		<div class="toolbar">
			<${Filter} param="prefix" label="Key begins with" />
			<div class="actions">
				<${Action} label=${counter ? 'Add to a key' : 'Add key'} kind="primary" icon="plus" permission=${may.write}>
					<${counter ? AddForm : PutForm} topic=${topic.name} />
				<//>
			</div>
		</div>
		<${Card}>
			${may.read.allowed ? html`<${KeyList} topic=${topic.name} counter=${counter} prefix=${prefix} from=${from} />` : html`<${Forbidden} permission=${may.read} />`}
		<//>
		<${Command} line=${command(`${commandOf(topic.type)} scan`, [topic.name], { prefix })} />
		${open !== undefined && html`<${KeyDrawer} topic=${topic} may=${may} name=${open} />`}`;
}

/** @param {{topic: string, counter: boolean, prefix?: string, from?: string}} props */
function KeyList({ topic, counter, prefix, from }) {
	const page = usePoll((signal) => list(path`topics/${topic}/keys`, { query: { prefix, from, max: 50 }, signal }), [topic, prefix, from], 3000);
	const link = (/** @type {Item} */ item) => html`<a class="row-link" href=${withParams(keyParameter(item.key))}><${Inline} of=${item.key} limit=${80} /></a>`;
	const time = (/** @type {string | null | undefined} */ t) => html`<span class="muted" title=${t}>${t ? relative(t) : 'never'}</span>`;
	/** @type {import('../ui/table.js').Column<Item>[]} */
	const columns = counter
		? [['Key', link, 'fill'], ['Sum', (item) => count(item.sum ?? 0), 'number']]
		: [['Key', link, 'clip'], ['Value', (item) => html`<${Inline} of=${item.value} />`, 'fill'], ['Written', (item) => time(item.written), 'number wide']];
	columns.push(['Expires', (item) => time(item.expires), 'number wide']);
	const empty = html`<${Empty} title=${prefix ? `No key begins with “${prefix}”` : 'No keys'}>Add a key, and it appears here.<//>`;
	return html`
		<${Loaded} from=${page}>
			${(/** @type {import('../lib/api.js').Page<Item>} */ { items, next }) => html`
				${table(items, columns, { id: (item) => JSON.stringify(item.key), empty })}<${Pager} next=${next} />`}
		<//>`;
}

const closeDrawer = () => navigate(withParams({ key: undefined, key64: undefined }));

/** @param {TopicProps & {name: Bytes}} props */
function KeyDrawer({ topic: { name: topic, type: topicType }, may, name }) {
	const type = commandOf(topicType);
	const query = typeof name === 'string' ? { key: name } : { key64: name?.base64 };
	const polled = usePoll((signal) => get(path`topics/${topic}/keys`, { query: { ...query, json: true }, signal }), [topic, name], 3000);
	const render = (/** @type {Item} */ item) => html`
		<${Facts} of=${[
			['Key', html`<${Inline} of=${item.key} limit=${Infinity} />`],
			['Sum', item.sum !== undefined && html`<strong>${count(item.sum)}</strong>`],
			['Version', item.version && html`<code>${item.version}</code>`],
			['Written', item.written],
			['Expires', item.expires ?? 'never'],
		]} />
		${type === 'cache' && html`<${Value} of=${item.value} />`}
		<div class="actions">
			${type === 'cache'
				? html`<${Action} label="Edit" title="Edit the value" permission=${may.write}><${PutForm} topic=${topic} item=${item} /><//>`
				: html`<${Action} label="Add to the sum" permission=${may.write}><${AddForm} topic=${topic} item=${item} /><//>`}
			<a class="button" href=${topicLink(topic, 'records', query)}>History</a>
			<${Action} label="Delete" title="Delete the key" kind="danger" permission=${may.write}><${DeleteForm} topic=${topic} type=${type} item=${item} /><//>
		</div>
		<${Command} line=${command(`${type} get`, [topic, item.key])} />`;
	return html`<${Dialog} title="Key" kind="drawer" onClose=${closeDrawer}><${Loaded} from=${polled}>${render}<//><//>`;
}

/** Replaces the error of a failed version check. @param {string} detail @param {string} hint */
const onConflict = (detail, hint) => (/** @type {ApiError} */ error) => {
	throw error.status === 412 ? new ApiError(412, { detail, hint }) : error;
};
const changedMeanwhile = onConflict('the key has changed since you opened this dialog, so nothing was written', 'close the dialog to see its current value');

/** Sets a new key, or the key of `item` if it still has the version that the user saw. @param {{topic: string, item?: Item}} props */
function PutForm({ topic, item }) {
	const [original] = useState(item);
	const stored = original?.value ?? '';
	// A text area would change carriage returns and conceal hidden characters.
	const hex = typeof stored !== 'string' || visible(stored) !== stored;
	const [name, setName] = useState('');
	const [text, setText] = useState(hex ? toHex(toBytes(stored)) : stored);
	const [ttl, setTTL] = useState('');
	const [key, bytes] = [original ? original.key : name, hex ? fromHex(text) : toBytes(text)];
	const expiry = { ttl: ttl || undefined, 'keep-ttl': Boolean(original) && ttl === '' };
	async function run() {
		const condition = original ? { 'If-Match': `"${original.version}"` } : { 'If-None-Match': '*' };
		const options = { query: { ...keyParameter(key), ...expiry }, body: bytes ?? undefined, headers: /** @type {any} */ (condition) };
		await request('PUT', path`topics/${topic}/keys`, options).catch(original ? changedMeanwhile : onConflict('this key already exists', 'open it to edit its value'));
		return 'Saved the key';
	}
	const value = hex ? { base64: toBase64(bytes ?? new Uint8Array()) } : text;
	const line = command('cache put', [topic, key, value], { ...expiry, 'if-version': original?.version, 'if-absent': !original });
	return html`
		<${Form} submit="Save" run=${run} ready=${bytes !== null && (Boolean(original) || name !== '')} command=${(value === '-' ? 'printf - | ' : '') + line}>
			${!original && html`<${Field} label="Key" value=${name} set=${setName} />`}
			<${Field} label=${hex ? 'Value in hexadecimal' : 'Value'} value=${text} set=${setText} rows=${8}
				help=${bytes === null ? 'Use two hexadecimal digits for each byte.' : original && `Saved only if the key still has version ${original.version}.`} />
			<${Field} label="Time to live" value=${ttl} set=${setTTL} placeholder="30m"
				help=${original ? 'Leave it empty to keep the expiry time, or enter 0 to remove it.' : 'Leave it empty for no expiry.'} />
		<//>`;
}

/** @param {{topic: string, item?: Item}} props */
function AddForm({ topic, item }) {
	const [name, setName] = useState('');
	const [delta, setDelta] = useState('1');
	const key = item ? item.key : name;
	const headers = useMemo(idempotencyKey, [name, delta]);
	const run = () => post(path`topics/${topic}/keys/add`, { query: { ...keyParameter(key), delta }, headers });
	return html`
		<${Form} submit="Add" ready=${/^-?\d+$/.test(delta) && (Boolean(item) || name !== '')} run=${() => run().then((sum) => `The sum is ${count(sum)}`)}
			command=${command('counter add', [topic, key, delta])}>
			${!item && html`<${Field} label="Key" value=${name} set=${setName} help="The amount is added to the key's sum. A new key starts at 0." />`}
			<${Field} label="Amount" value=${delta} set=${setDelta} help="A whole number, which may be negative." />
		<//>`;
}

/** @param {{topic: string, type: string, item: Item}} props */
function DeleteForm({ topic, type, item }) {
	const [{ key, version }] = useState(item);
	async function run() {
		const headers = version ? { 'If-Match': `"${version}"` } : undefined;
		await request('DELETE', path`topics/${topic}/keys`, { query: keyParameter(key), headers }).catch(changedMeanwhile);
		closeDrawer();
		return 'Deleted the key';
	}
	return html`
		<${Form} submit="Delete key" run=${run} command=${command(`${type} delete`, [topic, key], { 'if-version': version })}
			loses=${html`The ${type === 'cache' ? 'value' : `sum ${count(item.sum ?? 0)}`} of <${Inline} of=${key} /> is lost.`} />`;
}
