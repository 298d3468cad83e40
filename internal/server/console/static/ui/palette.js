import { list } from '../lib/api.js';
import { useDebounced, usePoll } from '../lib/poll.js';
import { navigate, topicLink } from '../lib/router.js';
import { html, useState } from '../lib/view.js';
import { Dialog } from './dialog.js';
import { Failure } from './states.js';

/** A dialog that jumps to a page or a topic by name. @param {{pages: {label: string, href: string}[], onClose: () => void}} props */
export function Palette({ pages, onClose }) {
	const [text, setText] = useState('');
	const [index, setIndex] = useState(0);
	const prefix = useDebounced(text);
	const topics = usePoll((signal) => list('topics', { query: { prefix, max: 8 }, signal }), [prefix], 0);
	const choices = [
		...pages.filter((p) => p.label.toLowerCase().startsWith(text.toLowerCase())).map((p) => ({ ...p, kind: 'page' })),
		...(topics.data?.items ?? []).filter((t) => t.name.startsWith(text)).map((t) => ({ label: t.name, href: topicLink(t.name), kind: t.type })),
	];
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
			<input role="combobox" aria-label="Page or topic" aria-expanded="true" aria-controls="choices" aria-activedescendant="choice-${index}"
				placeholder="Page or topic" spellcheck=${false} value=${text} onInput=${onInput} onKeyDown=${onKeyDown} />
			<div id="choices" role="listbox">
				${choices.map((c, i) => html`
					<a id="choice-${i}" role="option" tabindex="-1" aria-selected=${i === index} href=${c.href} onClick=${onClose}>
						${c.label}<span class="faint">${c.kind}</span>
					</a>`)}
			</div>
			${topics.error && html`<${Failure} error=${topics.error} />`}
			${choices.length === 0 && topics.data && html`<p class="muted">No page or topic begins with this text.</p>`}
		<//>`;
}
