import { encodeQuery, get, list } from '../lib/api.js';
import { useDebounced, usePoll } from '../lib/poll.js';
import { kindOf, listedKinds } from '../lib/problems.js';
import { navigate, readerLink, topicLink } from '../lib/router.js';
import { html, useEffect, useState } from '../lib/view.js';
import { Dialog } from './dialog.js';
import { Failure } from './states.js';

/** @typedef {{label: string, href: string, kind: string}} Choice */

/** The number of matches of each kind that are fetched, and the number of them that are shown. */
const [maxFetched, maxShown] = [200, 6];

/**
 * Returns the best matches: the exact name, then names that begin with the text, then those that contain it. If there
 * are others, a last choice leads to the page that lists them all.
 * @param {Choice[]} found
 * @param {string} search
 * @param {string} page
 * @returns {Choice[]}
 */
function best(found, search, page) {
	const text = search.toLowerCase();
	const score = (/** @type {string} */ name) => Number(name === text) + Number(name.startsWith(text)) + Number(name.includes(text));
	const unique = [...new Map(found.map((choice) => [choice.href, choice])).values()];
	const shown = unique.sort((a, b) => score(b.label.toLowerCase()) - score(a.label.toLowerCase())).slice(0, maxShown);
	const more = { label: `All ${page} that match “${search}”`, href: `#/${page}${encodeQuery({ search })}`, kind: 'list' };
	return search && unique.length > maxShown ? [...shown, more] : shown;
}

/** @param {string} search @param {AbortSignal} signal */
async function findTopics(search, signal) {
	// Matches come in name order, so thousands of them could push out the topic with exactly this name.
	const queries = search ? [{ prefix: search, max: maxShown }, { search, max: maxFetched }] : [{ max: maxShown }];
	const found = (await Promise.all(queries.map((query) => list('topics', { query, signal })))).flatMap((page) => page.items);
	return best(found.map((t) => ({ label: t.name, href: topicLink(t.name), kind: t.type })), search, 'topics');
}

/** @param {string} kind @param {string} search @param {AbortSignal} signal */
async function findReaders(kind, search, signal) {
	if (!search) return [];
	/** @type {import('../lib/types.js').ReaderPage} */
	const { readers } = await get('readers', { query: { kind: listedKinds(kind), search, 'names-only': true, max: maxFetched }, signal });
	return best(readers.map((r) => ({ label: r.name, href: readerLink(r), kind: `${kindOf(r)} of ${r.topic}` })), search, `${kind}s`);
}

/** A dialog that jumps to a page, topic, queue or group by any part of its name. @param {{pages: {label: string, href: string}[], onClose: () => void}} props */
export function Palette({ pages, onClose }) {
	const [text, setText] = useState('');
	const [index, setIndex] = useState(0);
	const search = useDebounced(text.trim());
	// Each kind has its own request, so that topics are found even while groups and queues are unavailable.
	const polls = [
		usePoll((signal) => findTopics(search, signal), [search], 0),
		usePoll((signal) => findReaders('queue', search, signal), [search], 0),
		usePoll((signal) => findReaders('group', search, signal), [search], 0),
	];
	const current = search === text.trim() ? polls : [];
	const error = current.find((poll) => poll.error)?.error;
	const choices = [
		...pages.filter((p) => p.label.toLowerCase().includes(text.trim().toLowerCase())).map((p) => ({ ...p, kind: 'page' })),
		...current.flatMap((poll) => poll.data ?? []),
	];
	useEffect(() => document.getElementById(`choice-${index}`)?.scrollIntoView({ block: 'nearest' }), [index]);
	function onKeyDown(/** @type {KeyboardEvent} */ event) {
		const step = { ArrowDown: 1, ArrowUp: choices.length - 1 }[event.key];
		const choice = choices[index];
		if (step !== undefined && choice) setIndex((index + step) % choices.length);
		else if (event.key === 'Enter' && choice) {
			onClose();
			navigate(choice.href);
		} else return;
		event.preventDefault();
	}
	function onInput(/** @type {{currentTarget: HTMLInputElement}} */ event) {
		setText(event.currentTarget.value);
		setIndex(0);
	}
	return html`
		<${Dialog} title="Go to" kind="palette" onClose=${onClose}>
			<input role="combobox" aria-label="Page, topic, queue or group" aria-expanded="true" aria-controls="choices"
				aria-activedescendant=${choices[index] && `choice-${index}`} placeholder="Page, topic, queue or group" spellcheck=${false} value=${text} onInput=${onInput} onKeyDown=${onKeyDown} />
			<div id="choices" role="listbox" aria-label="Matches">
				${choices.map((c, i) => html`
					<a id="choice-${i}" role="option" tabindex="-1" aria-selected=${i === index} href=${c.href} onClick=${onClose}>
						${c.label}<span class="faint">${c.kind}</span>
					</a>`)}
			</div>
			${error && html`<${Failure} error=${error} />`}
			${choices.length === 0 && current.length > 0 && current.every((poll) => poll.data) && html`<p class="muted">No name contains this text.</p>`}
		<//>`;
}
