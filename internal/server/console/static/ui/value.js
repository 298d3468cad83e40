// Displays keys and values, which can be any bytes.
import { count, plural } from '../lib/format.js';
import { formatJSON } from '../lib/json.js';
import { escapeCharacter, hexDump, hidden, toBytes, toHex } from '../lib/text.js';
import { html, useMemo, useState } from '../lib/view.js';

/** @import {Bytes} from '../lib/text.js' */

/** Highlights escapes, which tells them apart from a backslash in the data. @param {string} text */
const marked = (text, keep = '') =>
	text.split(hidden).map((part, i) => (i % 2 && !keep.includes(part) ? html`<mark>${escapeCharacter(part)}</mark>` : part));

/** Shows bytes on one line, cut after `limit` characters. @param {{of: Bytes | undefined, limit?: number}} props */
export function Inline({ of: data, limit = 240 }) {
	if (data === null || data === undefined) return html`<span class="faint">none</span>`;
	if (data === '') return html`<span class="faint">empty</span>`;
	if (typeof data === 'string') return html`<bdi class="data">${marked(data.slice(0, limit))}${data.length > limit && '…'}</bdi>`;
	const base64 = data.base64.slice(0, 4 * Math.ceil(limit / 9));
	return html`<bdi class="data"><mark>hex</mark> ${toHex(toBytes({ base64 }))}${base64 !== data.base64 && '…'}</bdi>`;
}

/** Shows text in full, with its line breaks. @param {{of: string}} props */
export const Text = ({ of: text }) => html`<bdi class="data">${marked(text, '\n\t')}</bdi>`;

/** Rendering more than this at once would block the page. */
const pageBytes = 64 * 1024;

/** Shows a whole value as formatted JSON, text or a hex dump. @param {{of: Bytes}} props */
export function Value({ of: data }) {
	const bytes = useMemo(() => toBytes(data), [data]);
	const text = typeof data === 'string' ? data : null;
	const tokens = useMemo(() => (text !== null && text.length <= pageBytes ? formatJSON(text) : null), [text]);
	const formats = [...(tokens ? ['JSON'] : []), ...(text === null ? [] : ['Text']), 'Hex'];
	const [chosen, choose] = useState('');
	const [limit, setLimit] = useState(pageBytes);
	const format = formats.includes(chosen) ? chosen : formats[0];
	const remaining = format === 'JSON' ? 0 : (format === 'Hex' ? bytes.length : (text ?? '').length) - limit;
	return html`
		<section class="value" aria-label="Value">
			<header>
				<h3>Value</h3>
				<span class="muted">${plural(bytes.length, 'byte')}${text === null && data !== null && ', not UTF-8'}</span>
				<div class="segments">
					${formats.map((f) => html`<button type="button" aria-pressed=${f === format} onClick=${() => choose(f)}>${f}</button>`)}
				</div>
			</header>
			<pre tabindex="0" class=${format === 'Hex' ? 'hex' : ''}>
				${format === 'JSON' && tokens?.map((t) => (t.kind === 'layout' ? t.text : html`<bdi class="json-${t.kind}">${marked(t.text)}</bdi>`))}
				${format === 'Text' && marked((text ?? '').slice(0, limit), '\n\t')}
				${format === 'Hex' && hexDump(bytes.subarray(0, limit))}
			</pre>
			${remaining > 0 && html`
				<button type="button" class="button" onClick=${() => setLimit(2 * limit)}>Show more (${count(remaining)} left)</button>`}
		</section>`;
}
